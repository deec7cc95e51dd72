#!/usr/bin/env python3
"""balancer.py PROGRAM: three hosts behind a plain HAProxy, with required TLS.

redis-py, ioredis and redis-cli write through a kill, a drain and an upgrade. The script prints their longest pauses, and then
the CPU time of a request that a host passes on. It fails if a client stops, or if an acknowledged write is lost.
It needs haproxy, and the clients that `./test` installs. Run it with target/python/bin/python.
"""

import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
HOSTS = {f"h{number}": f"127.0.0.1{number}" for number in (1, 2, 3)}
PORT, TLS_PORT, FRONT_PORT = 6400, 6401, 7000
REQUESTS = 100_000

HAPROXY = f"""defaults
  mode tcp
  timeout connect 1s
  timeout client 1h
  timeout server 1h
  option redispatch 1
listen shop
  bind 127.0.0.1:{FRONT_PORT}
""" + "".join(f"  server {name} {ip}:{TLS_PORT} check\n" for name, ip in HOSTS.items())

# Each client prints the value of its counter after each acknowledged INCR.
REDIS_PY = f"""
import redis, time
client = redis.Redis("localhost", {FRONT_PORT}, password="p", ssl=True, ssl_ca_certs="ca.pem", socket_timeout=5)
while True:
    try:
        print(client.incr("redis-py"), flush=True)
    except redis.RedisError:
        pass
    time.sleep(0.005)
"""
IOREDIS = f"""
const Redis = require("ioredis")
const client = new Redis({FRONT_PORT}, "localhost", {{ password: "p", tls: {{ ca: require("fs").readFileSync("ca.pem") }} }})
client.on("error", () => {{}})
const write = () => client.incr("ioredis").then(value => console.log(String(value)), () => {{}}).then(() => setTimeout(write, 5))
write()
"""
REDIS_CLI = f"while sleep 0.005; do echo INCR redis-cli; done | redis-cli -h localhost -p {FRONT_PORT} --tls --cacert ca.pem"


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"not within two minutes: {what}")
        time.sleep(0.1)


class Writer:
    """A client that writes without pause. Keeps the time and the value of each acknowledged write."""

    def __init__(self, name: str, command: list[str]) -> None:
        self.name = name
        self.writes: list[tuple[float, int]] = []
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        for line in self.process.stdout or ():
            if line.strip().isdigit():
                self.writes.append((time.monotonic(), int(line)))

    def longest_pause(self, since: int) -> float:
        """Waits for further writes first."""
        count = len(self.writes)
        until(f"{self.name} writes", lambda: len(self.writes) > count + 20)
        pairs = list(itertools.pairwise(self.writes[since:]))
        if any(later <= earlier for (_, earlier), (_, later) in pairs):
            sys.exit(f"{self.name} has lost an acknowledged write")
        return max(later - earlier for (earlier, _), (later, _) in pairs)


class Cluster:
    def __init__(self, program: str) -> None:
        shutil.copy(program, "pollux")
        subprocess.run(["strip", "pollux"], check=True)
        Path("secret").write_text(os.urandom(20).hex())
        for name in HOSTS:
            self.start(name)
        until("three hosts", lambda: len(self.status().get("hosts", ())) == 3)

    def start(self, name: str) -> None:
        options = f"--secret-file secret --name {name} --listen {HOSTS[name]} --peers {','.join(HOSTS.values())}"
        with open(f"{name}.log", "a") as log:
            command = [os.path.abspath("pollux"), "host", "run", *options.split(), "--dir", os.path.abspath(name)]
            subprocess.Popen(command, stdout=log, stderr=log)

    def run(self, line: str, check: bool = True) -> str:
        done = subprocess.run(["./pollux", *line.split(), "--dir", "h3"], capture_output=True, text=True)
        if check and done.returncode != 0:
            sys.exit(f"{line}: {done.stdout}{done.stderr}")
        return done.stdout

    def status(self) -> Any:
        return json.loads(self.run("status --json", check=False) or "{}")

    def nodes(self) -> list[Any]:
        return [node for instance in self.status().get("instances", ()) for node in instance["shards"][0]["nodes"]]

    def master(self) -> Any:
        return next(node for node in self.nodes() if node["role"] == "master")

    def settle(self) -> None:
        until("two nodes in sync", lambda: [node["in_sync"] and node["state"] for node in self.nodes()] == ["in-sync"] * 2)

    def kill_master(self) -> None:
        master = self.master()
        os.kill(master["pid"], signal.SIGKILL)
        until("another master", lambda: any(it["endpoint_bound"] and it["pid"] != master["pid"] for it in self.nodes()))

    def kill_host(self) -> None:
        """Kills all processes of the master's host, and starts the host again after the failover."""
        if self.master()["host"] == "h3":
            self.run("instance failover shop")
            self.settle()
        name = self.master()["host"]
        mark = os.path.abspath(name).encode()
        pids = [int(path.parent.name) for path in Path("/proc").glob("[0-9]*/cmdline") if mark in read_or_empty(path)]
        for number, pid in itertools.product((signal.SIGSTOP, signal.SIGKILL), pids):
            os.kill(pid, number)
        until("another master", lambda: any(it["endpoint_bound"] and it["host"] != name for it in self.nodes()))
        self.start(name)

    def drain(self) -> None:
        name = self.master()["host"]
        self.run(f"host drain {name}")
        self.run(f"host undrain {name}")

    def upgrade(self) -> None:
        shutil.copy("pollux", "newer")
        with open("newer", "ab") as file:
            file.write(b"newer")
        self.run("upgrade --to newer")
        self.run("upgrade finish")


def read_or_empty(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:
        return b""


def cpu_seconds(pid: int) -> float:
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def measure(cluster: Cluster) -> None:
    """The same requests at the master's host and at another host, one after the other."""
    master, hosts = cluster.master(), cluster.status()["hosts"]
    relay = next(host for host in hosts if host["name"] != master["host"])
    for clients, pipeline in ((1, 1), (50, 1), (50, 16)):
        for way, host in (("direct", master["host"]), ("relayed", relay["name"])):
            pids = (master["pid"], relay["agent_pid"])
            before = [cpu_seconds(pid) for pid in pids]
            options = f"-h {HOSTS[host]} -p {TLS_PORT} --tls --cacert ca.pem -a p -c {clients} -P {pipeline} -n {REQUESTS} -t get -q"
            subprocess.run(["redis-benchmark", *options.split()], check=True, capture_output=True)
            at_master, at_relay = ((cpu_seconds(pid) - start) / REQUESTS * 1e6 for pid, start in zip(pids, before, strict=True))
            print(f"GET, {clients} clients, pipeline {pipeline}, {way}: master {at_master:.1f} us, relay {at_relay:.1f} us")


def main(program: str) -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    os.environ |= {"NODE_PATH": str(ROOT / "target/frameworks/node_modules"), "REDISCLI_AUTH": "p"}
    cluster = Cluster(program)
    cluster.run(f"instance create shop --port {PORT} --tls required --durability sync --set requirepass=p")
    Path("ca.pem").write_text(cluster.run("trust ca"))
    cluster.settle()
    Path("haproxy.cfg").write_text(HAPROXY)
    subprocess.Popen(["haproxy", "-f", "haproxy.cfg"], stderr=subprocess.DEVNULL)
    until("HAProxy leads to the instance", lambda: subprocess.run(REDIS_CLI.split("| ")[1].split() + ["PING"], capture_output=True).stdout == b"PONG\n")
    commands = {"redis-py": [sys.executable, "-c", REDIS_PY], "ioredis": ["node", "-e", IOREDIS], "redis-cli": ["sh", "-c", REDIS_CLI]}
    writers = [Writer(name, command) for name, command in commands.items()]
    until("all clients write", lambda: all(writer.writes for writer in writers))
    for event in (cluster.kill_master, cluster.kill_host, cluster.drain, cluster.upgrade):
        begun = [len(writer.writes) - 1 for writer in writers]
        event()
        cluster.settle()
        pauses = (f"{writer.name} {writer.longest_pause(since):.2f} s" for writer, since in zip(writers, begun, strict=True))
        print(f"{event.__name__}: longest pause: {', '.join(pauses)}", flush=True)
    for writer in writers:
        writer.process.send_signal(signal.SIGSTOP)
    measure(cluster)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    if os.getpid() == 1:
        main(sys.argv[1])
    else:
        # As the first process of its own namespaces, the script has all ports, and all other processes end with it.
        user = [] if os.getuid() == 0 else ["--map-root-user"]
        unshare = ["unshare", *user, "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        script = [sys.executable, os.path.abspath(__file__), os.path.abspath(sys.argv[1])]
        with tempfile.TemporaryDirectory() as work:
            path = {"PATH": os.environ["PATH"] + ":/usr/sbin"}
            sys.exit(subprocess.run(unshare + script, cwd=work, env=os.environ | path).returncode)
