"""One boot between two cuts of power: reports what the last cut has left, writes, and asks for the next cut.

Each instance has a list on each shard, with the numbers from 1. The host of the machine keeps the acknowledgements, and judges.
"""

import os
import random
import threading
import time

from system import Client, await_sync, create, eventually, found_cluster, serves, sh, start

CLASSES = {
    "async": (6410, "--durability async"),
    "sync": (6420, "--durability sync"),
    "strict": (6430, "--durability strict --set appendfsync=always"),
}
# With three shards, these keys have one shard each.
KEYS = {"standard": ["b"], "cluster": ["b", "c", "a"]}
SHAPES = {"standard": "", "cluster": "--edition cluster --shards 3 --proxies 1"}
WRITES_BEFORE_CUT = 30


def install(edition):
    found_cluster("--edition single")
    serves("PING")
    for name, (port, options) in CLASSES.items():
        create(name, port, f"{options} {SHAPES[edition]}")
        for number in range(40):
            serves("SET", f"ballast:{number}", os.urandom(100_000), port=port)
    sh("sync")


def report(name, port, key):
    numbers = serves("LRANGE", key, 0, -1, port=port)
    assert numbers == [str(number + 1) for number in range(len(numbers))], f"{name} has holes: {numbers}"
    print(f"KEPT {name} {len(numbers)}")


def write(name, port, key, counts):
    while True:
        try:
            client = Client(port)
            length = client("LLEN", key)
            while True:
                length = client("RPUSH", key, length + 1)
                # One call, so that the lines of the threads do not mix.
                os.write(1, f"ACK {name} {length} {time.monotonic():.3f}\n".encode())
                counts[name] += 1
                time.sleep(0.04)
        except OSError:
            time.sleep(0.1)


def begin(moment):
    for name, (port, _) in CLASSES.items():
        match moment:
            case "checkpoint":
                Client(port)("BGSAVE")
            case "backup":
                start(f"pollux backup create {name}")
            case "failover":
                start(f"pollux instance failover {name} --target $(pollux status {name} | awk '$3 == \"replica\" {{print $1; exit}}')")
            case "create":
                start(f"pollux instance clone {name} copy-{name} --port {port + 100}")


def set_up(edition, moment):
    lists = [(f"{name}/{key}", port, key) for name, (port, _) in CLASSES.items() for key in KEYS[edition]]
    if os.path.exists("/usr/bin/pollux"):
        for entry in lists:
            report(*entry)
        print(f"   serves {time.monotonic():.1f} s after the boot")
    else:
        install(edition)
    for name in CLASSES:
        await_sync(name)
    if moment == "nothing":
        return sh("; ".join(f"pollux instance verify {name} >/dev/null" for name in CLASSES))
    counts = {name: 0 for name, _, _ in lists}
    for entry in lists:
        threading.Thread(target=write, args=(*entry, counts), daemon=True).start()
    eventually("writes", lambda: min(counts.values()) > WRITES_BEFORE_CUT)
    begin(moment)
    time.sleep(random.uniform(0.05, 0.6))
    os.write(1, b"CUT\n")
    time.sleep(60)
