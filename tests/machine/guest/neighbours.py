"""An instance beside neighbours that flood memory, CPU or disk, or make a backup."""

import contextlib
import os
import threading
import time

from system import UNIT_GROUP, Client, check, create, eventually, found_cluster, nodes, pollux, serves, sh

TINY, BUSY = 6410, 6420
KEYS_COUNT = 14
LOOP = "local sum = 0 for i = 1, 200000 do sum = sum + i end"
# Of the CPU time of two busy instances, each should get half.
SHARE_MIN = 0.9 * 0.5


def set_up():
    found_cluster("--edition single --set maxmemory=360mb")
    for number in range(KEYS_COUNT):
        serves("SETRANGE", number, 20_000_000, "x")
    sh("pollux spec set tiny --memory 16mb --shards 1 --replicas 0 --proxies 0 --connections 100 --bandwidth 10gb")
    create("tiny", TINY, "--spec tiny")
    create("busy", BUSY, "--edition single --set maxmemory=64mb")


def group(name, file):
    return open(f"{UNIT_GROUP}/{name}/{file}").read()


def counter(name, file, field):
    return int(dict(line.split() for line in group(name, file).splitlines())[field])


@contextlib.contextmanager
def unharmed():
    """The instance `default` keeps its process and its data."""
    before = nodes()[0]["pid"]
    yield
    assert counter("instance-default", "memory.events", "oom_kill") == 0 and nodes()[0]["pid"] == before
    assert serves("DBSIZE") == KEYS_COUNT


@contextlib.contextmanager
def repeating(port, *command):
    """Keeps an instance busy. Several commands are under way, so the instance never waits for this program."""
    is_done, client = threading.Event(), Client(port, timeout=60)

    def repeat():
        with contextlib.suppress(OSError):
            for _ in range(3):
                client.send(*command)
            while not is_done.is_set():
                client(*command)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join()


def share_of_cpu(wait):
    """The part that the busy instance `default` gets of all CPU time of Pollux."""
    used = lambda: [counter(name, "cpu.stat", "usage_usec") for name in ("instance-default", ".")]
    with repeating(6379, "EVAL", LOOP, 0):
        before = used()
        wait()
        own, total = (after - before for after, before in zip(used(), before))
    assert own / total >= SHARE_MIN, f"{own / total:.0%} of the CPU time"
    return f"{own / total:.0%} of the CPU time, in {total / 1e6:.1f} s"


def bounds():
    return {name: group(f"instance-{name}", "memory.max").strip() for name in ("default", "tiny", "busy")}


@check
def bounds_add_up_to_the_host_and_do_not_grow():
    before = eventually("bounds", lambda: "max" not in bounds().values() and bounds())
    total = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE")
    assert sum(map(int, before.values())) <= total, before
    sh("pkill -9 -f 'pollux [a]gent'")
    time.sleep(4)
    assert bounds() == before, f"{before} became {bounds()}"
    return f"{ {name: int(bound) >> 20 for name, bound in before.items()} } of {total >> 20} MiB"


@check
def isolation_is_not_on_without_a_scheduler_that_weighs():
    assert not open("/sys/fs/cgroup/io.cost.qos").read()
    isolation = pollux("host list")[0]["isolation"]
    assert isolation.startswith("incomplete"), isolation
    return isolation


@check
def clients_that_do_not_read_kill_nobody():
    serves("SET", "large", os.urandom(1_000_000), port=TINY)
    clients = []
    with unharmed():
        for _ in range(20):
            with contextlib.suppress(OSError):
                client = Client(TINY, timeout=1)
                clients.append(client)
                client.socket.sendall(b"GETRANGE large 1 -1\r\n" * 70)
        time.sleep(5)
        assert Client(timeout=2)("PING") == "PONG"
        assert Client(TINY, timeout=2)("PING") == "PONG"
    assert counter("instance-tiny", "memory.events", "oom_kill") == 0


@check
def script_that_floods_memory_kills_only_its_own_node():
    hoard = "local all = {} for i = 1, 2000 do all[i] = string.rep('x', 1000000) .. i end"
    with unharmed():
        with contextlib.suppress(OSError):
            Client(TINY, timeout=30)("EVAL", hoard, 0)
        serves("PING", port=TINY)
    return f"{counter('instance-tiny', 'memory.events', 'oom_kill')} kills of the offender"


@check
def busy_neighbour_leaves_half_of_the_cpu():
    with unharmed(), repeating(BUSY, "EVAL", LOOP, 0):
        return share_of_cpu(lambda: time.sleep(2))


@check
def backup_of_a_neighbour_leaves_half_of_the_cpu():
    for part in range(3):
        Client(BUSY, timeout=60)("EVAL", "for i = 1, 100000 do redis.call('SET', ARGV[1] .. i, 'value ' .. i) end", 0, f"{part}:")
    with unharmed():
        return share_of_cpu(lambda: sh("pollux backup create busy"))


@check
def neighbour_that_floods_the_disk_leaves_half_of_the_cpu():
    with unharmed(), repeating(BUSY, "SET", "page", os.urandom(500_000)):
        share = share_of_cpu(lambda: time.sleep(3))
        assert Client()("APPEND", 0, "y")
    return share
