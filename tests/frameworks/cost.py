"""Measures the CPU time that Pollux needs for a job: in the standard edition, behind proxies, and a minute after the change to three shards.

usage: cost.py POLLUX DIR FRAMEWORK...    (`run --cost` starts this program)

The time is that of all nodes and proxies, less their idle cost. Fails if three shards cost more than twice as much.
"""

import json
import os
import re
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from drive import DATABASE, JOB_SECONDS, POLL_SECONDS, Application

PROGRAM, FOLDER, *NAMES = sys.argv[1:]
RATIO_MAX = 2
IDLE_SECONDS, MEASURE_SECONDS, SETTLE_SECONDS = 4, 10, 60
# Above this share of a core, a checkpoint or a backup is still running.
IDLE_SHARE_MAX = 0.05
JOBS_IN_BATCH = 100


def pollux(*words: str) -> str:
    return subprocess.check_output([PROGRAM, *words, "--dir", FOLDER], text=True)


def cpu_seconds(pids: list[int]) -> float:
    fields = [Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in pids]
    return sum(int(one[11]) + int(one[12]) for one in fields) / os.sysconf("SC_CLK_TCK")


def await_idle_share(pids: list[int]) -> float:
    """Waits until the work in the background has ended. Returns the share of a core that the idle processes use."""
    for _ in range(SETTLE_SECONDS // IDLE_SECONDS):
        before = cpu_seconds(pids)
        time.sleep(IDLE_SECONDS)
        if (share := (cpu_seconds(pids) - before) / IDLE_SECONDS) <= IDLE_SHARE_MAX:
            return share
    raise SystemExit(f"without jobs, the processes still use {share:.0%} of a core")


def keys_in(shard: int) -> int:
    found = re.search(rb"keys=(\d+)", DATABASE.execute_command("IINFO", shard, "keyspace"))
    return int(found[1]) if found else 0


def work(applications: list[Application], seconds: int) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for application in applications:
            for _ in range(JOBS_IN_BATCH):
                application.number += 1
                application.process.stdin.write(b"%d\n" % application.number)
                application.expect(application.answer(JOB_SECONDS) == "ok", "a job was refused")
            while not DATABASE.hexists(f"runs:{application.name}", str(application.number)):
                application.expect(time.monotonic() < end + JOB_SECONDS, "a job has not run")
                time.sleep(POLL_SECONDS)


def job_micros(settle_seconds: int) -> list[float]:
    """Starts the applications, lets all of them work for some time, and then measures each application alone."""
    instance = json.loads(pollux("status", "--json"))["instances"][0]
    nodes = [node for shard in instance["shards"] for node in shard["nodes"]]
    pids, applications, costs = [process["pid"] for process in nodes + instance.get("proxies", [])], [], []
    with ExitStack() as stack:
        for name in NAMES:
            applications.append(application := Application(name))
            stack.callback(application.stop)
            application.check()
        work(applications, settle_seconds)
        while json.loads(pollux("status", "--json"))["instances"][0].get("regrouping"):
            work(applications, 1)
        idle_share = await_idle_share(pids)
        for application in applications:
            before, began, first = cpu_seconds(pids), time.monotonic(), application.number
            work([application], MEASURE_SECONDS)
            used = cpu_seconds(pids) - before - idle_share * (time.monotonic() - began)
            costs.append(used / (application.number - first) * 1e6)
    return costs


def main() -> None:
    costs = [job_micros(0)]
    changes = (("set", "default", "--edition", "cluster"), 0), (("scale", "default", "--shards", "3"), SETTLE_SECONDS)
    for change, settle_seconds in changes:
        # The checks of the applications expect empty queues.
        DATABASE.flushall()
        DATABASE.connection_pool.disconnect()
        pollux("instance", *change)
        costs.append(job_micros(settle_seconds))
    rows = list(zip(NAMES, *costs, strict=True))
    print("groups:", *DATABASE.config_get("keep-together").values())
    print("keys in each shard:", *map(keys_in, range(3)))
    for name, standard, one, three in rows:
        print(f"{name}: {standard:.0f} µs in the standard edition, {one:.0f} µs on one shard behind proxies, ", end="")
        print(f"{three:.0f} µs on three shards: {three / standard:.1f} x")
    if any(three > RATIO_MAX * standard for _, standard, _, three in rows):
        raise SystemExit(f"three shards cost more than {RATIO_MAX} x")


if __name__ == "__main__":
    main()
