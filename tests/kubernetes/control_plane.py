"""etcd, API server, controller manager and scheduler of Kubernetes, with nodes and volumes, on a bridge of their own."""

import http.client
import json
import os
import ssl
import subprocess
import threading
import time
import urllib.request
from pathlib import Path

import redis

TOOLS = Path("target/kubernetes/bin").resolve()
LOGS = Path("target/kubernetes-logs").resolve()
ADDRESS = "10.39.0.1"
NAMESPACE = "db"
NODES = 6
UNREACHABLE = (OSError, http.client.HTTPException)


def run(line, *words, stdin=None):
    done = subprocess.run([*line.split(), *words], input=stdin, capture_output=True, text=True, timeout=400)
    if done.returncode:
        raise ChildProcessError(f"{line}: {done.stdout}{done.stderr}")
    return done.stdout


def eventually(what, look, seconds=120):
    deadline, last = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if last := look():
                return last
        except UNREACHABLE as error:
            last = error
        time.sleep(0.1)
    raise AssertionError(f"not within {seconds} s: {what} ({last})")


def background(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def kubectl(line, *words, stdin=None):
    return run(f"{TOOLS}/kubectl {line}", *words, stdin=stdin)


def apply(version, kind, name, labels=None, **fields):
    document = {"apiVersion": version, "kind": kind, "metadata": {"name": name, "labels": labels or {}}, **fields}
    kubectl("apply -f -", stdin=json.dumps(document))


def wait(resource, condition="condition=Ready"):
    kubectl(f"wait {resource} --timeout=180s", f"--for={condition}")


def refused(words, action, *arguments, **options):
    try:
        action(*arguments, **options)
    except (ChildProcessError, redis.RedisError) as error:
        assert words in str(error), error
    else:
        raise AssertionError(f"not refused with: {words}")


def create_namespace() -> None:
    apply("v1", "Namespace", NAMESPACE, {"pod-security.kubernetes.io/enforce": "restricted"})


class ControlPlane:
    def __init__(self, scratch):
        self.scratch, self.certificate = scratch, scratch / "certs/apiserver.crt"
        os.environ["KUBECONFIG"] = str(scratch / "kubeconfig")
        for line in [
            "link set lo up",
            "link add pods address 02:00:00:00:39:01 type bridge",
            f"address add {ADDRESS}/16 dev pods",
            "link set pods up",
        ]:
            run(f"ip {line}")
        run(f"openssl genrsa -out {scratch}/accounts.key 2048")
        (scratch / "tokens.csv").write_text("test,admin,1,system:masters\n")
        self.start("etcd", "--data-dir etcd")
        self.start_api_server()
        kubectl(f"config set-cluster test --server https://{ADDRESS}:6443 --certificate-authority {self.certificate}")
        kubectl("config set-credentials test --token test")
        kubectl(f"config set-context test --cluster test --user test --namespace {NAMESPACE}")
        kubectl("config use-context test")
        self.start_controllers()
        create_namespace()
        for number in range(NODES):
            name, room = f"node{number}", {"cpu": "8", "memory": "32Gi", "pods": "20"}
            labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": f"Zone-{number % 3}"}
            self.call(
                "POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": {"capacity": room}}
            )
            self.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": None}})
        for number in range(40):
            spec = {
                "capacity": {"storage": "10Gi"},
                "accessModes": ["ReadWriteOnce"],
                "hostPath": {"path": f"{scratch}/volume{number}"},
            }
            self.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"volume{number}"}, "spec": spec})

    def start(self, program, options):
        with open(LOGS / f"{program}.log", "a") as log:
            return subprocess.Popen([TOOLS / program, *options.split()], cwd=self.scratch, stdout=log, stderr=log)

    def start_api_server(self):
        self.api_server = self.start(
            "kube-apiserver",
            f"""--etcd-servers http://127.0.0.1:2379 --bind-address {ADDRESS} --advertise-address {ADDRESS} --cert-dir certs
            --token-auth-file tokens.csv --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/24
            --service-account-key-file accounts.key --service-account-signing-key-file accounts.key --service-account-issuer test
            --feature-gates PodTopologyLabelsAdmission=true""",
        )
        eventually("the API server is ready", lambda: self.open("GET", "/readyz").read(), 300)

    def start_controllers(self):
        shared = "--kubeconfig kubeconfig --leader-elect=false --secure-port 0"
        self.scheduler = self.start("kube-scheduler", shared)
        self.controller_manager = self.start(
            "kube-controller-manager",
            f"{shared} --flex-volume-plugin-dir {self.scratch}/flex"
            # The step stale-names removes a selector. Mirroring would then write slices, unlike a stalled controller.
            " --controllers *,-node-lifecycle-controller,-endpointslice-mirroring-controller"
            # By default, a deleted namespace whose pods end slowly is checked again only after five minutes.
            " --namespace-sync-period 5s",
        )

    def kill(self):
        """In a real cluster the controllers end with the API server, because they lose their Leases."""
        for process in [self.api_server, self.scheduler, self.controller_manager]:
            process.kill()

    def open(self, method, path, body=None, timeout=10):
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": "Bearer test", "Content-Type": kind}
        url = f"https://{ADDRESS}:6443" + path.replace("~", f"namespaces/{NAMESPACE}")
        request = urllib.request.Request(url, body and json.dumps(body).encode(), headers, method=method)
        return urllib.request.urlopen(
            request, timeout=timeout, context=ssl.create_default_context(cafile=self.certificate)
        )

    def call(self, method, path, body=None):
        """In the path, `~` stands for the namespace."""
        return json.load(self.open(method, path, body))


class Watch:
    """`objects` has the objects of one kind by their names. They stay while the API server is away."""

    def __init__(self, plane, path):
        self.objects = {}
        background(self.follow, plane, path)

    def follow(self, plane, path):
        while True:
            try:
                found = plane.call("GET", path)
                self.objects = {item["metadata"]["name"]: item for item in found["items"]}
                for line in plane.open(
                    "GET", f"{path}?watch=1&resourceVersion={found['metadata']['resourceVersion']}", timeout=None
                ):
                    event = json.loads(line)
                    if event["type"] == "ERROR":
                        break
                    name = event["object"]["metadata"]["name"]
                    others = {key: item for key, item in self.objects.items() if key != name}
                    self.objects = others if event["type"] == "DELETED" else {**others, name: event["object"]}
            except UNREACHABLE:
                time.sleep(0.5)
