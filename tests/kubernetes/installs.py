"""The ways in which teams install the chart. Each begins with an empty namespace, and ends with its deletion."""

import base64
import json
import os
import random
import shutil
import time
from typing import Any

import redis
from control_plane import NAMESPACE, TOOLS, apply, create_namespace, eventually, kubectl, refused, run, wait
from kubelet import MISSING_TAG, Kubelet

CHART = "packaging/helm/pollux"
# The commit of 0.4.0.
RELEASE_COMMIT = "57d7d64851d48c400480418875066ab073de64b9"
VERSION = "pollux.dev/v1alpha1"


def helm(line: str, values: dict[str, Any] | None = None) -> str:
    return run(f"{TOOLS}/helm {line} --values -", stdin=json.dumps(values or {}))


def get(what: str) -> dict[str, Any]:
    return json.loads(kubectl(f"get {what} -o json"))


def password(instance: str) -> str:
    return base64.b64decode(get(f"secret {instance}-password")["data"]["password"]).decode()


def rolled_out(name: str) -> None:
    kubectl(f"rollout status statefulset/{name} deployment/{name}-operator --timeout=180s")
    wait(f"polluxinstance/{name}")


def renew_namespace() -> None:
    kubectl(f"delete namespace {NAMESPACE} --timeout=120s")
    create_namespace()


class Installs:
    NAMES = ["rendered", "dependency", "released"]

    def __init__(self, kubelet: Kubelet) -> None:
        self.kubelet, self.scratch = kubelet, kubelet.plane.scratch

    def carry_out(self, name: str) -> None:
        begun = time.monotonic()
        getattr(self, name)()
        renew_namespace()
        # Helm refuses to replace definitions that kubectl has applied.
        kubectl("delete crd --all --timeout=120s")
        print(f"| {name} | {time.monotonic() - begun:.0f} s |")

    def connect(self, instance: str, port_name: str = "redis", **options: Any) -> redis.Redis:
        """Waits until a port of the Service leads to the instance."""

        def look() -> redis.Redis | None:
            found = get(f"endpointslice {instance}")
            port = next((port["port"] for port in found["ports"] if port["name"] == port_name), 0)
            address = found["endpoints"][0]["addresses"][0]
            client = redis.Redis(address, port, password=secret, socket_timeout=10, **options)
            try:
                return client if client.ping() else None
            except redis.RedisError as error:
                raise OSError(error) from error

        secret = password(instance)
        assert port_name in [port["name"] for port in get(f"service {instance}")["spec"]["ports"]]
        return eventually(f"{instance} answers", look)

    def create_certificate(self) -> dict[str, Any]:
        """Returns the options of a client that trusts only this certificate."""
        certificate, key = self.scratch / "tls.crt", self.scratch / "tls.key"
        run(f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -out {certificate} -keyout {key}")
        kubectl(f"create secret tls certificate --cert {certificate} --key {key}")
        return {"ssl": True, "ssl_ca_certs": str(certificate), "ssl_check_hostname": False}

    def rendered(self) -> None:
        """As Argo CD on OpenShift: no lookups, no Leases, and a random user."""
        values = {"image": {"repository": "pollux"}}
        helm(f"lint --strict {CHART}", values)
        user = self.kubelet.assigned_user = random.Random(os.environ["SEED"]).randrange(10**9, 2 * 10**9)
        kubectl(f"apply -f {CHART}/crds")
        wait("crd --all", "condition=Established")
        seen = set()
        for count in [1, 2]:
            text = helm(f"template pollux {CHART} --api-versions security.openshift.io/v1", values)
            assert "kind: Lease" not in text
            kubectl("apply -f -", stdin=text)
            rolled_out("pollux")
            assert self.connect("pollux").incr("applied") == count
            seen.add((text, password("pollux"), kubectl("get pods -o jsonpath={.items[*].metadata.uid}")))
        assert len(seen) == 1
        assert int(self.kubelet.pods["pollux-0"].execute("/usr/bin/id -u")) == user
        self.kubelet.assigned_user += 10_000
        self.restore_namespace()
        rolled_out("pollux")
        assert self.connect("pollux").incr("applied") == 3
        assert get("service pollux")["metadata"]["ownerReferences"][0]["kind"] == "PolluxInstance"

    def restore_namespace(self) -> None:
        """As Velero: the objects come back without owners and status, and the resources come last."""
        kinds = "pvc,secret,configmap,serviceaccount,role,rolebinding,lease,service,networkpolicy,statefulset,deployment"
        others, resources = get(f"{kinds} --field-selector metadata.name!=default"), get("polluxinstances")
        renew_namespace()
        label = {"velero.io/restore-name": "test"}
        for item in others["items"] + resources["items"]:
            item.pop("status", None)
            kept = {key: item["metadata"].get(key, {}) for key in ["name", "labels", "annotations"]}
            item["metadata"] = kept | {"labels": kept["labels"] | label}
            if item["kind"] == "PersistentVolumeClaim":
                del item["metadata"]["annotations"]
                kubectl(f"patch pv {item['spec']['volumeName']} -p", json.dumps({"spec": {"claimRef": None}}))
        kubectl("apply -f -", stdin=json.dumps(others))
        # A leading operator has seen the instance without its resource by then.
        wait("networkpolicy/pollux-instances", "jsonpath={.metadata.ownerReferences}")
        kubectl("apply -f -", stdin=json.dumps(resources))
        apply(VERSION, "PolluxRestore", "old", label, spec={"instance": "pollux", "backup": "1", "inPlace": True})
        wait("polluxrestore/old", "condition=Failed")
        assert "not carried out again" in kubectl("get polluxrestore old")

    def dependency(self) -> None:
        """Below the chart of an application, with a wrong image at the installation and in an update."""
        chart = self.scratch / "shop"
        shutil.copytree(CHART, chart / "charts/pollux")
        needs = [{"name": "pollux", "version": "*"}]
        description = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": needs}
        (chart / "Chart.yaml").write_text(json.dumps(description))
        apply("v1", "Service", "shop", spec={"selector": {"app": "shop"}, "ports": [{"port": 80}]})
        apply("v1", "Secret", "store", stringData={"key": "mounted"})
        tls = self.create_certificate()
        values = {
            "nameOverride": "db",
            "tlsSecret": "certificate",
            "podSecurityContext": {"runAsUser": 12345},
            "podLabels": {"azure.workload.identity/use": True},
            "extraVolumes": [{"name": "store", "secret": {"secretName": "store"}}],
            "extraVolumeMounts": [{"name": "store", "mountPath": "/store"}],
            "instance": {"spec": {"parameters": {"maxmemory": 4_000_000_000, "activedefrag": True}}},
        }

        def upgrade(tag: str) -> None:
            image = {"repository": "pollux", "tag": tag}
            helm(f"upgrade --install shop {chart}", {"pollux": values | {"image": image}})

        for broken in [3, 1]:
            upgrade(MISSING_TAG)
            wait("statefulset/shop-db", f"jsonpath={{.status.updatedReplicas}}={broken}")
            upgrade("right")
            rolled_out("shop-db")
        refused("cannot change", helm, f"upgrade shop {chart} --reuse-values --set pollux.fullnameOverride=other")
        parameters = self.connect("shop-db", "tls", **tls).config_get("maxmemory", "activedefrag")
        assert parameters == {"maxmemory": "4000000000", "activedefrag": "yes"}
        for pod in (self.kubelet.pods[f"shop-db-{number}"] for number in range(3)):
            assert pod.metadata["labels"]["azure.workload.identity/use"] == "true"
            assert pod.execute("/usr/bin/cat /store/key") == "mounted" and int(pod.execute("/usr/bin/id -u")) == 12345
            for port in ["6400", "8400 --tls --insecure"]:
                command = f"/usr/bin/redis-cli -h 127.0.0.1 -p {port} -a {password('shop-db')} set forwarded 1"
                assert pod.execute(command).strip() == "OK"
        self.check_network_policy()
        apply(VERSION, "PolluxInstance", "shop", spec={"passwordSecret": {"name": "shop-db-password"}})
        eventually("the Service is not adopted", lambda: "another owner" in kubectl("get polluxinstance shop"))
        spec = {"instance": "shop-db", "at": time.strftime("%FT%TZ", time.gmtime()), "inPlace": True}
        apply(VERSION, "PolluxRestore", "keeps-tls", spec=spec)
        wait("polluxrestore/keeps-tls", "condition=Complete")
        self.connect("shop-db", "tls", **tls)

    def check_network_policy(self) -> None:
        ports = [{"port": port, "protocol": "TCP"} for port in [6400, 8400]]
        inside, outside = {"from": [{"podSelector": {}}], "ports": ports}, {"ports": ports}
        for kind, rules in [("LoadBalancer", [inside, outside]), ("ClusterIP", [inside])]:
            kubectl("patch service shop-db -p", json.dumps({"spec": {"type": kind}}))
            eventually(f"the rules for {kind}", lambda: get("netpol shop-db-instances")["spec"]["ingress"] == rules)

    def released(self) -> None:
        """The chart of 0.4.0 is upgraded with its own values, and its instance gets TLS."""
        run(f"git -c safe.directory=* archive --output {self.scratch}/released.tar {RELEASE_COMMIT} {CHART}")
        run(f"tar -xf {self.scratch}/released.tar -C {self.scratch}")
        helm(f"install pollux {self.scratch}/{CHART} --set image.repository=pollux")
        rolled_out("pollux")
        finalizer = {"metadata": {"finalizers": ["pollux.dev/recycle-bin"]}}
        kubectl("patch polluxinstance pollux --type merge -p", json.dumps(finalizer))
        secrets = "get secret pollux-join pollux-password -o jsonpath={..data}"
        before, tls = kubectl(secrets), self.create_certificate()
        self.connect("pollux").set("kept", 1)
        kubectl(f"apply -f {CHART}/crds")
        helm(f"upgrade pollux {CHART} --reuse-values --set tlsSecret=certificate")
        rolled_out("pollux")
        wait("statefulset/pollux", "jsonpath={.status.readyReplicas}=3")
        assert kubectl(secrets) == before and self.connect("pollux", "tls", **tls).get("kept") == b"1"
        assert get("netpol pollux")["metadata"]["annotations"]["pollux.dev/admit-exposed"] == "false"
