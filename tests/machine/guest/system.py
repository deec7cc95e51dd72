"""What the scenes share: commands, a client, and the first steps of docs/guides/install.md."""

import json
import socket
import subprocess
import time

ADDRESS, PASSWORD, PASSWORD_FILE = "10.0.0.1", "SECRET", "/etc/pollux.password"
UNIT_GROUP = "/sys/fs/cgroup/system.slice/pollux.service"
COMMAND_SECONDS_MAX = 120
CHECKS = {}


def check(function):
    """The checks of a scene run in their order, on one machine. A check may return a figure to print."""
    CHECKS[function.__name__.replace("_", "-")] = function
    return function


def start(script):
    return subprocess.Popen(["bash", "-ec", script], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")


def attempt(script):
    """The output of a script whose commands may fail."""
    return start(f"set +e; {script}").communicate(timeout=COMMAND_SECONDS_MAX)[0]


def sh(script):
    process = start(script)
    output = process.communicate(timeout=COMMAND_SECONDS_MAX)[0]
    assert process.returncode == 0, f"{script}: {output}"
    return output.strip()


def pollux(line):
    return json.loads(sh(f"pollux {line} --json"))


def eventually(what, condition, seconds=60):
    deadline, last = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if found := condition():
                return found
        except (AssertionError, OSError) as error:
            last = error
        time.sleep(0.2)
    raise AssertionError(f"not within {seconds} s: {what} ({last})")


class Refusal(OSError):
    """An error reply."""


class Client:
    def __init__(self, port=6379, host=ADDRESS, password=PASSWORD, timeout=10):
        self.socket = socket.create_connection((host, port), timeout)
        self.input = self.socket.makefile("rb")
        self("AUTH", password)

    def send(self, *words):
        words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        self.socket.sendall(b"".join([b"*%d\r\n" % len(words), *(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)]))

    def receive(self):
        line = self.input.readline().decode().rstrip()
        match line[:1], line[1:]:
            case "+", text:
                return text
            case ":", number:
                return int(number)
            case "$", length:
                return None if length == "-1" else self.input.read(int(length) + 2)[:-2].decode("latin-1")
            case "*", count:
                return [self.receive() for _ in range(int(count))]
        raise Refusal(line or "the connection was closed")

    def __call__(self, *words):
        self.send(*words)
        return self.receive()


def serves(*words, **client):
    """Waits until a command succeeds, and returns its reply."""
    return eventually(f"an answer to {words[0]}", lambda: [Client(**client)(*words)])[0]


def nodes(instance="default"):
    return [node for shard in pollux(f"status {instance}")["instances"][0]["shards"] for node in shard["nodes"]]


def await_sync(instance="default"):
    eventually(f"all nodes of {instance} in sync", lambda: all(node["state"] == "in-sync" for node in nodes(instance)))


def set_options(name, options):
    """The command that writes options into the settings of the units."""
    return f"sed -i 's|^{name}=.*|{name}=\"{options}\"|' /etc/default/pollux"


def found_cluster(options=""):
    sh(f"dpkg -i /payload/pollux.deb; (umask 077 && echo {PASSWORD} >{PASSWORD_FILE}); chown pollux {PASSWORD_FILE}")
    sh(set_options("UP_OPTIONS", f"--listen {ADDRESS} --name a --zone a --requirepass-file {PASSWORD_FILE} {options}"))
    sh("systemctl enable --now pollux")


def create(name, port, options=""):
    sh(f"pollux instance create {name} --port {port} --share-hosts --requirepass-file {PASSWORD_FILE} {options}")
    serves("SET", "first", 1, port=port)
