"""The steps of `run`. After each step all pods and resources must be ready again, with every acknowledged write."""

import base64
import contextlib
import json
import os
import random
import re
import shutil
import socket
import ssl
import sys
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis
from control_plane import ADDRESS, LOGS, TOOLS, ControlPlane, apply, eventually, kubectl, refused, run, wait
from installs import Installs
from kubelet import Kubelet
from writers import Writers

VERSION = "pollux.dev/v1alpha1"
INSTANCE_POLICY = "networkpolicy/pollux-instances -o jsonpath={.spec.ingress}"
STEPS = {}
writers = {}
thread_failures = []


def step(function):
    STEPS[function.__name__.replace("_", "-")] = function
    return function


def helm(options):
    run(
        f"{TOOLS}/helm upgrade --install pollux packaging/helm/pollux --reuse-values --set image.repository=pollux {options}"
    )


def instance(name, **spec):
    apply(VERSION, "PolluxInstance", name, spec={"durability": "sync", "passwordSecret": {"name": "app"}, **spec})


def hosts():
    return [
        pod
        for name, pod in sorted(kubelet.pods.items())
        if re.fullmatch(r"pollux-\d", name) and name in kubelet.wanted.objects
    ]


def pollux(line):
    return eventually("a ready pod", lambda: [pod for pod in hosts() if pod.is_ready])[0].execute(f"pollux {line}")


def rest(path):
    def ask():
        # The authority belongs to the cluster of this test.
        url = f"https://{random.choice(hosts()[:3]).ip}:7379/v1/{path}"
        return [json.load(urllib.request.urlopen(url, timeout=2, context=ssl._create_unverified_context()))]

    return eventually("the leader answers", ask)[0]


def master():
    return eventually("a master", lambda: [pod for pod in hosts() if pod.ip in writers["pollux"].addresses()])[0]


def wait_hosts(count=3):
    eventually(
        "all pods are ready", lambda: [pod.is_ready and not pod.is_deleted() for pod in hosts()] == [True] * count, 180
    )
    wait("statefulset/pollux", f"jsonpath={{.status.readyReplicas}}={count}")


@contextlib.contextmanager
def events(kind, expected):
    before = rest("events")[-1]["id"]
    yield
    found = [event["message"] for event in rest(f"events?after={before}") if event["kind"] == kind]
    assert bool(found) == expected, (kind, found)


def settle():
    for clients in writers.values():
        assert clients.settle() == 0, f"{clients.name} has lost writes, or has had two masters"


def one_at_a_time(*actions):
    """Runs the actions side by side. A pod may end only while all copies are in sync, and must hand its masters over."""
    with events("failover", expected=False), ThreadPoolExecutor() as pool:
        running, ended = [pool.submit(action) for action in actions], set()
        while not all(action.done() for action in running):
            if ending := {pod for pod in hosts() if pod.is_deleted()} - ended:
                nodes = [node for item in rest("instances") for shard in item["shards"] for node in shard["nodes"]]
                assert all(node["in_sync"] and node["state"] == "in-sync" for node in nodes), nodes
                assert len(ending) == 1 and not any(pod.process for pod in ended)
                ended |= ending
            time.sleep(0.1)
        for action in running:
            action.result()
        assert len(ended) >= 2


def install():
    helm("")
    apply("v1", "Secret", "app", stringData={"password": "first"})
    instance("sharded", edition="cluster", shards=2)
    wait("polluxinstance --all")
    password = base64.b64decode(kubectl("get secret pollux-password -o jsonpath={.data.password}"))
    writers.update(pollux=Writers(kubelet, "pollux", password), sharded=Writers(kubelet, "sharded", "first"))
    assert {host["zone"] for host in rest("hosts")} == {"zone-0", "zone-1", "zone-2"}
    assert all(pod.probe("livenessProbe") for pod in hosts())
    assert "live" in hosts()[0].execute("/usr/bin/curl --insecure --silent https://127.0.0.1:7379/v1/live")


@step
def resources():
    refused("only the cluster edition", instance, "wrong", shards=2)
    refused("cannot change", helm, "--set configServers=5,hosts=5")
    instance("cache", edition="single", parameters={"maxmemory": "much"})
    wait("polluxinstance/cache", "jsonpath={.status.conditions[0].reason}=Refused")
    instance("cache", edition="single", parameters={"maxmemory": "64mb"}, backup={"keep": "30d"})
    wait("polluxinstance/cache")
    cache = Writers(kubelet, "cache", "first")
    assert cache.connect().config_get("maxmemory") == {"maxmemory": str(64 << 20)}
    assert rest("instances/cache/backup-policy")["keep_seconds"] == 30 * 86400
    instance("cache", edition="cluster", shards=1)
    wait("polluxinstance/cache")
    assert cache.settle() == 0 and cache.connect().config_get("maxmemory") == {"maxmemory": "0"}
    cache.stop()
    kubectl("delete polluxinstance cache")
    eventually("the recycle bin has it", lambda: [gone["name"] for gone in rest("deleted")] == ["cache"])
    wait("service/cache", "delete")
    # A later instance leaves the port free, and a resource that names no edition and no durability changes neither.
    instance("later", edition="single")
    wait("polluxinstance/later")
    pollux("instance undelete cache")
    apply(VERSION, "PolluxInstance", "cache", spec={"passwordSecret": {"name": "app"}})
    wait("polluxinstance/cache")
    assert [rest("instances/cache")[field] for field in ["edition", "durability"]] == ["cluster", "sync"]
    # A new resource does not get the instance of its predecessor, however soon it follows.
    kubectl("delete polluxinstance later --wait=false")
    instance("later")
    wait("polluxinstance/later")
    assert rest("instances/later")["edition"] == "standard"
    kubectl("delete polluxinstance cache later")
    eventually("both are deleted", lambda: len(rest("instances")) == 2)
    pollux("instance delete cache --deleted --yes")


@step
def password():
    sharded = writers["sharded"]
    earlier = sharded.connect()
    number = earlier.client_id()
    apply("v1", "Secret", "app", stringData={"password": "second"})
    version = kubectl("get secret app -o jsonpath={.metadata.resourceVersion}")
    wait("polluxinstance/sharded", f"jsonpath={{.status.passwordVersion}}={version}")
    refused("invalid", sharded.connect().ping)
    sharded.password = "second"
    assert sharded.connect().ping() and earlier.client_id() == number


def patch(name: str, **spec: object) -> None:
    kubectl(f"patch polluxinstance {name} --type merge -p", json.dumps({"spec": spec}))


def logs_in(client: redis.Redis, user: str, password: str) -> bool:
    with contextlib.suppress(redis.AuthenticationError):
        return client.auth(password, user)
    return False


@step
def users():
    admin, probe, session = (writers["pollux"].connect() for _ in range(3))
    for name in ["manual", "adopted"]:
        admin.execute_command("ACL", "SETUSER", name, "on", ">old")
    apply("v1", "Secret", "shop", stringData={"password": "first"})
    user = {"rules": "~shop:* +get +client|id", "passwordSecret": {"name": "shop"}}
    # A missing Secret holds only its own user back.
    patch("pollux", users={"shop": user, "adopted": user, "late": user | {"passwordSecret": {"name": "missing"}}})
    wait("polluxinstance/pollux", "jsonpath={.status.conditions[0].reason}=Refused")
    eventually("the user exists", lambda: logs_in(session, "shop", "first"))
    number = session.client_id()
    assert session.get("shop:1") is None and not logs_in(probe, "adopted", "old")
    refused("permissions", session.get, "other")

    apply("v1", "Secret", "shop", stringData={"password": "second"})
    eventually("the new password works", lambda: logs_in(probe, "shop", "second"))
    assert not logs_in(probe, "shop", "first") and session.client_id() == number
    admin.execute_command("ACL", "SETUSER", "shop", ">extra")
    eventually("the resource wins", lambda: not logs_in(probe, "shop", "extra"))

    patch("pollux", users=None)
    eventually("only the created user is gone", lambda: set(admin.acl_users()) == {"default", "manual", "adopted"})
    admin.acl_deluser("manual", "adopted")


def reader_addresses() -> set[tuple[str, int]]:
    slices = [item for name, item in list(kubelet.slices.objects.items()) if name.startswith("pollux-readers.")]
    return {(end["addresses"][0], item["ports"][0]["port"]) for item in slices for end in item["endpoints"]}


def wait_readers(count: int) -> None:
    def are_replicas() -> bool:
        nodes = rest("instances/pollux")["shards"][0]["nodes"]
        in_sync = {node["readable"] for node in nodes if node["role"] == "replica" and node["state"] == "in-sync"}
        return len(in_sync) == count and in_sync == {f"{ip}:{port}" for ip, port in reader_addresses()}

    eventually(f"the Service leads to {count} replicas", are_replicas)
    for ip, port in reader_addresses():
        reader = redis.Redis(ip, port, password=writers["pollux"].password)
        assert reader.get("counter0")
        refused("read only", reader.set, "counter0", 0)
        eventually("the policy admits readers", lambda: f'"port":{port},' in kubectl(f"get {INSTANCE_POLICY}"))


@step
def readers_and_scale():
    patch("pollux", readers=True)
    wait_readers(1)
    kubectl("scale polluxinstance/pollux --replicas=2")
    wait_readers(2)
    wait("polluxinstance/pollux", "jsonpath={.status.replicas}=2")
    with events("failover", expected=False):
        kubectl(f"delete pod {master().name}")
        wait_hosts()
    wait_readers(2)

    # Without metrics, an autoscaler still enforces its bounds.
    target = {"apiVersion": VERSION, "kind": "PolluxInstance", "name": "pollux"}
    apply("autoscaling/v2", "HorizontalPodAutoscaler", "pollux", spec={"scaleTargetRef": target, "maxReplicas": 1})
    wait_readers(1)
    kubectl("delete hpa pollux")

    pod = next(pod for pod in hosts() if pod.ip in dict(reader_addresses()))
    kubelet.held.add(pod.name)
    pod.kill()
    eventually("readers reach the master", lambda: reader_addresses() == {(master().ip, writers["pollux"].port)})
    kubelet.held.clear()
    wait_readers(1)
    patch("pollux", readers=None, replicas=None)
    wait("service/pollux-readers", "delete")
    eventually("the slices are gone", lambda: not reader_addresses())


@step
def older_definition():
    """Helm does not upgrade definitions, so the operator must work without the subresource `scale`."""
    status = "schema/openAPIV3Schema/properties/status/properties"
    paths = ["subresources/scale", f"{status}/replicas", f"{status}/selector"]
    removals = [{"op": "remove", "path": f"/spec/versions/0/{path}"} for path in paths]
    kubectl("patch crd polluxinstances.pollux.dev --type json -p", json.dumps(removals))
    instance("older", edition="single")
    wait("polluxinstance/older")
    assert not kubectl("get polluxinstance older -o jsonpath={.status.selector}")
    kubectl("apply -f packaging/helm/pollux/crds")
    wait("polluxinstance/older", "jsonpath={.status.replicas}=0")
    kubectl("delete polluxinstance older")


@step
def new_authority():
    """The operator must follow, and so must the hosts that join in later steps."""
    pollux("trust rotate")


@step
def image_alone():
    """The command of the Containerfile, in a pod that has nothing to do with the chart."""
    spec = json.loads(kubectl("get statefulset pollux -o jsonpath={.spec.template.spec}"))
    arguments = json.loads(re.search("^CMD (.*)", Path("packaging/Containerfile").read_text(), re.M)[1])
    container = {key: spec["containers"][0][key] for key in ["name", "image", "env", "securityContext"]}
    container |= {
        "command": ["pollux"],
        "args": arguments,
        "volumeMounts": [{"name": "data", "mountPath": "/var/lib/pollux"}],
    }
    volumes = [{"name": "data", "emptyDir": {}}]
    apply(
        "v1",
        "Pod",
        "alone",
        spec={"containers": [container], "volumes": volumes, "securityContext": spec["securityContext"]},
    )
    pod = eventually("the pod", lambda: kubelet.pods.get("alone"))
    eventually("it serves", lambda: pod.process and pod.execute("pollux health default"))
    assert socket.create_connection((pod.ip, 6379), 10).recv(7) == b"-DENIED"
    pod.execute("pollux instance set default requirepass=alone")
    redis.Redis(pod.ip, password="alone").set("kept", 1)
    status = json.loads(pod.execute("pollux status --json"))
    orphan = status["instances"][0]["shards"][0]["nodes"][1]["pid"]
    for pid in [status["hosts"][0]["agent_pid"], orphan]:
        pod.execute(f"/usr/bin/kill {pid}")
        eventually("the process is collected", lambda: str(pid) not in pod.execute("/usr/bin/ls /proc").split())
    pod.kill()
    eventually("it serves at a new address", lambda: not pod.is_killed and pod.execute("pollux health default"))
    assert redis.Redis(pod.ip, password="alone").get("kept") == b"1"
    assert "<html" in run(f"curl --insecure --silent --location https://{pod.ip}:7379/")
    pod.execute("pollux instance create second --port 6400")
    assert "https://localhost:7379/#sign-in=" in (LOGS / "alone.log").read_text()
    # `up` forwards this port only when its start is complete, and the instance serves earlier.
    probe = "/usr/bin/curl --insecure --silent https://127.0.0.1:7379/v1/live"
    eventually("the console is forwarded", lambda: "live" in pod.execute(probe))
    eventually("the port is forwarded", lambda: "PONG" in pod.execute("/usr/bin/redis-cli -p 6400 ping"))
    kubectl("delete pod alone")


@step
def more_hosts_and_shards():
    helm("--set hosts=4")
    wait_hosts(4)
    instance("sharded", edition="cluster", shards=3, proxies=3)
    wait("polluxinstance/sharded")
    assert len(rest("instances/sharded")["shards"]) == 3 and rest("hosts")[3]["nodes"]
    for count in [4, 3]:
        # A pod is not ready while its new proxy starts, and the chart refuses an update meanwhile.
        wait_hosts(count)
        # The second time, the pod comes back with the volume of a removed host.
        helm("--set hosts=4")
        wait_hosts(4)
        with events("failover", expected=False):
            helm("--set hosts=3")
            eventually("the host is removed", lambda: len(rest("hosts")) == 3, 180)


@step
def master_deleted():
    with events("failover", expected=False):
        kubectl(f"delete pod {master().name}")


@step
def master_killed():
    pod = master()
    kubelet.held.add(pod.name)
    with events("failover", expected=True):
        pod.kill()
        settle()
    wait("statefulset/pollux", "jsonpath={.status.readyReplicas}=2")
    if pod.name != "pollux-2":
        refused("a pod is not ready", helm, "")
    kubelet.held.clear()


@step
def master_restarted():
    """As after a lack of memory: the container ends, and the pod keeps its address."""
    master().kill(keeps_address=True)


@step
def cut_off():
    """The master lives, and only the clients reach it."""
    pod = master()
    route = f"nsenter --target {pod.pid} --net ip route"
    run(f"{route} replace {ADDRESS} dev eth0")
    run(f"{route} add blackhole 10.39.0.0/17")
    eventually("another master", lambda: master() is not pod)
    settle()
    run(f"{route} delete blackhole 10.39.0.0/17")


@step
def empty_volume():
    pod = master()
    with events("host-joined", expected=True):
        kubelet.held.add(pod.name)
        pod.kill()
        kubectl(f"delete pvc/data-{pod.name} pod/{pod.name}")
        kubelet.held.clear()
        wait_hosts()


@step
def all_deleted():
    kubelet.held.update(pod.name for pod in hosts())
    # The successor of a host has the same name, so only the uid tells that a pod has gone.
    uids = {pod["metadata"]["uid"] for pod in kubelet.wanted.objects.values()}
    kubectl("delete pods --all --wait=false")

    def are_gone():
        return uids.isdisjoint(pod["metadata"]["uid"] for pod in kubelet.wanted.objects.values())

    eventually("all pods are gone", are_gone, 400)
    kubelet.held.clear()


@step
def all_killed():
    for pod in hosts():
        pod.kill()


@step
def stale_names():
    """Without a selector the slices of the hosts keep their old addresses, as when their controller has stalled."""
    selector = json.loads(kubectl("get service pollux-hosts -o jsonpath={.spec.selector}"))
    kubectl("patch service pollux-hosts -p", json.dumps({"spec": {"selector": None}}))
    all_deleted()
    wait_hosts()
    settle()
    assert "pollux-hosts.missing" in kubelet.slices.objects
    current = {f"{pod.ip} {pod.name}.pollux-hosts" for pod in hosts()}
    eventually("DNS has no former address", lambda: set((kubelet.etc / "hosts").read_text().splitlines()) == current)
    kubectl("patch service pollux-hosts -p", json.dumps({"spec": {"selector": selector}}))
    wait("endpointslice/pollux-hosts.missing", "delete")


@step
def majority_lost():
    last, *others = hosts()
    kubelet.held.update(pod.name for pod in others)
    for pod in others:
        pod.kill()
    eventually("the last pod is not ready", lambda: not last.is_ready)
    assert last.probe("livenessProbe")
    kubelet.held.clear()


@step
def installed_again():
    kubectl("scale statefulset pollux --replicas=0")
    eventually("the hosts have ended", lambda: not hosts())
    run(f"{TOOLS}/helm uninstall pollux")
    eventually("all pods have ended", lambda: not kubelet.wanted.objects)
    helm("")


@step
def rolling_update():
    claims = "get pvc -o jsonpath={..uid}"
    before, volumes = {pod.uid for pod in hosts()}, kubectl(claims)
    helm(f"--set image.tag=v{time.time_ns()}")
    one_at_a_time(lambda: kubectl("rollout status statefulset/pollux --timeout=300s"))
    assert not before & {pod.uid for pod in hosts()} and kubectl(claims) == volumes


@step
def two_nodes_drained():
    nodes = [pod.spec["nodeName"] for pod in hosts()[:2]]
    kubectl("cordon", *nodes)
    one_at_a_time(*(lambda node=node: kubectl(f"drain {node} --delete-emptydir-data --timeout=300s") for node in nodes))
    kubectl("uncordon", *nodes)


@step
def control_plane_away():
    operators = [pod for name, pod in kubelet.pods.items() if "operator" in name and pod.process]
    kubelet.held.update(pod.name for pod in operators)
    for pod in operators:
        pod.kill()
    plane.kill()
    # The length of the outage.
    time.sleep(60)
    settle()
    assert all(pod.is_ready for pod in hosts())
    print(f"(the longest pause before the master is killed: {max(it.longest_pause for it in writers.values()):.1f} s)")
    with events("failover", expected=True):
        master().kill(keeps_address=True)
        eventually("the pod is back", lambda: all(pod.is_ready for pod in hosts()))
    plane.start_api_server()
    plane.start_controllers()
    kubelet.held.clear()


@step
def storm():
    """A pod fails while the instance is scaled."""
    chance = random.Random(os.environ["SEED"])
    for shards, fault in zip([4, 2], chance.sample([master_killed, empty_volume, all_deleted, all_killed], 2)):
        instance("sharded", edition="cluster", shards=shards)
        wait(
            "polluxinstance/sharded",
            "jsonpath={.status.orderedGeneration}="
            + kubectl("get polluxinstance sharded -o jsonpath={.metadata.generation}"),
        )
        fault()
        wait_hosts()
        wait("polluxinstance/sharded")


@step
def restore():
    standard = writers["pollux"]
    at = int(time.time()) + 1
    eventually("writes after that second", lambda: time.time() > at + 1)
    standard.connect().set("later", 1)
    spec = {"instance": "pollux", "at": time.strftime("%FT%TZ", time.gmtime(at))}
    apply(VERSION, "PolluxRestore", "too-early", spec=spec | {"at": "2020-01-01T00:00:00Z", "into": "never"})
    wait("polluxrestore/too-early", "condition=Failed")
    apply(VERSION, "PolluxRestore", "back", spec=spec | {"inPlace": True})
    wait("polluxrestore/back", "condition=Complete")
    assert standard.settle() > 0, "the writers must notice the writes that a restore takes back"
    assert not standard.connect().exists("later")
    standard.acknowledged.clear()
    kubectl("delete polluxrestore back")
    apply(VERSION, "PolluxRestore", "back", spec=spec | {"inPlace": True})
    wait("polluxrestore/back", "condition=Failed")
    apply(VERSION, "PolluxRestore", "foreign", spec=spec | {"into": "never", "cluster": "f" * 32})
    wait("polluxrestore/foreign", "condition=Failed")
    apply(VERSION, "PolluxRestore", "beside", spec=spec | {"into": "copy"})
    wait("polluxrestore/beside", "condition=Complete")
    instance("copy")
    wait("polluxinstance/copy")
    copy = Writers(kubelet, "copy", writers["sharded"].password)
    assert copy.settle() == 0 and min(value for _, value in copy.acknowledged) > 1
    copy.stop()


def carry_out(name, action):
    begun = time.monotonic()
    action()
    wait_hosts()
    wait("polluxinstance --all")
    settle()
    figures = []
    for clients in writers.values():
        assert not name.startswith("master-") or clients.slice_delay <= 1, (clients.name, clients.slice_delay)
        figures += [f"{clients.longest_pause:.1f} s", f"{clients.slice_delay:.1f} s"]
        clients.longest_pause = clients.slice_delay = 0
    assert not kubelet.crashes and not thread_failures, (kubelet.crashes, thread_failures)
    print("|", " | ".join([name, f"{time.monotonic() - begun:.0f} s", *figures]), "|")


if __name__ == "__main__":
    assert os.getpid() == 1, "start this with tests/kubernetes/run"
    scratch, programs = map(Path, sys.argv[1:3])
    names = sys.argv[3:] or ["installs", *STEPS]
    installs = [name for name in Installs.NAMES if name in names or "installs" in names]
    chosen = [(name, STEPS[name]) for name in names if name not in ["installs", *installs]]
    threading.excepthook = lambda failure: (thread_failures.append(failure), threading.__excepthook__(failure))
    os.umask(0o022)
    run(f"mount -t tmpfs scratch {scratch}")
    plane = ControlPlane(scratch)
    kubelet = Kubelet(plane, programs)
    print(
        "| step | ready after | standard: longest pause | delay of the slice | cluster: longest pause | delay of the slice |"
    )
    try:
        for name in installs:
            Installs(kubelet).carry_out(name)
            assert not kubelet.crashes and not thread_failures, (kubelet.crashes, thread_failures)
        for name, action in [("install", install), *chosen] if chosen else []:
            carry_out(name, action)
    finally:
        for log in scratch.glob("volume*/**/*.log"):
            if "binlog" not in log.parts and "backups" not in log.parts:
                shutil.copy(log, LOGS / "-".join(log.relative_to(scratch).parts))
        with contextlib.suppress(ChildProcessError, IndexError):
            print(kubectl("get pollux"))
            pod = [pod for pod in hosts() if pod.is_ready][0]
            (LOGS / "status.log").write_text(pod.execute("pollux status") + pod.execute("pollux events"))
