"""An instance beside neighbours that flood memory, CPU or disk, or make a backup."""

import contextlib
import os
import signal
import threading
import time

from system import UNIT_GROUP, Client, check, create, eventually, found_cluster, nodes, pollux, serves, sh

TINY, BUSY = 6410, 6420
KEYS_COUNT = 14
LOOP = "local sum = 0 for i = 1, 200000 do sum = sum + i end"
# A script that takes memory beyond `maxmemory`, faster than the agent looks.
HOARD = "local all = {} for i = 1, 2000 do all[i] = string.rep('x', 1000000) .. i end"
# Of the CPU time of two busy instances, each should get half.
SHARE_MIN = 0.9 * 0.5
# A backup that ran in the agent's group would take most of the CPU time.
CONTROL_SHARE_MAX = 0.2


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
def unharmed(instance="default"):
    """The instance keeps its process, and `default` keeps its data."""
    before = nodes(instance)[0]["pid"]
    yield
    assert nodes(instance)[0]["pid"] == before, f"the node of {instance} was killed"
    assert serves("DBSIZE") == KEYS_COUNT


def back_up(instance):
    sh(f"pollux backup create {instance}")
    eventually("the test of the backup", lambda: "not tested" not in sh(f"sleep 2; pollux backup list {instance}"), 300)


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
    """The part that the busy instance `default` gets of the CPU time that agent and config server leave."""
    used = lambda: [counter(name, "cpu.stat", "usage_usec") for name in ("instance-default", "agent", ".")]
    with repeating(6379, "EVAL", LOOP, 0):
        before = used()
        wait()
        own, control, total = (after - before for after, before in zip(used(), before))
    share = own / (total - control)
    seen = f"{share:.0%} of the CPU time in {total / 1e6:.1f} s, beside {control / total:.0%} for agent and config server"
    assert share >= SHARE_MIN and control / total <= CONTROL_SHARE_MAX, seen
    return seen


def bounds():
    return {name: int(group(f"instance-{name}", "memory.max")) for name in ("default", "tiny", "busy")}


@check
def bounds_add_up_to_the_host_also_for_a_new_agent():
    total, agent = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE"), lambda: pollux("status")["hosts"][0]["agent_pid"]
    time.sleep(2)
    before, pid = bounds(), agent()
    os.kill(pid, signal.SIGKILL)
    eventually("a new agent", lambda: agent() not in (pid, None))
    time.sleep(2)
    assert sum(bounds().values()) <= 1.01 * sum(before.values()) <= total, f"{before} became {bounds()}"
    return f"{ {name: bound >> 20 for name, bound in bounds().items()} } of {total >> 20} MiB"


@check
def isolation_is_not_on_without_a_scheduler_that_weighs():
    assert not open("/sys/fs/cgroup/io.cost.qos").read()
    isolation = pollux("host list")[0]["isolation"]
    assert isolation.startswith("incomplete"), isolation
    return isolation


def flood_with_replies():
    serves("SET", "large", os.urandom(1_000_000), port=TINY)
    clients = []
    for _ in range(20):
        with contextlib.suppress(OSError):
            clients.append(Client(TINY, timeout=1))
            clients[-1].socket.sendall(b"GETRANGE large 1 -1\r\n" * 70)
    time.sleep(5)
    assert Client(timeout=2)("PING") == Client(TINY, timeout=2)("PING") == "PONG"


@check
def clients_that_do_not_read_kill_nobody():
    with unharmed(), unharmed("tiny"):
        flood_with_replies()


@check
def script_that_floods_memory_kills_only_its_own_node():
    with unharmed():
        with contextlib.suppress(OSError):
            Client(TINY, timeout=30)("EVAL", HOARD, 0)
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
    with unharmed(), unharmed("busy"):
        return share_of_cpu(lambda: back_up("busy"))


@check
def neighbour_that_floods_the_disk_leaves_half_of_the_cpu():
    with unharmed(), repeating(BUSY, "SET", "page", os.urandom(500_000)):
        share = share_of_cpu(lambda: time.sleep(3))
        assert Client()("APPEND", 0, "y")
    return share


@check
def host_that_promises_too_much_says_so_and_kills_no_bystander():
    assert "too little memory" in sh("pollux instance set default maxmemory=900mb")
    with unharmed(), unharmed("busy"):
        flood_with_replies()
        back_up("busy")
