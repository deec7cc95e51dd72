"""Measures search under load: the pauses of queries in each kind of change, a restart, and the cost of a larger graph.

usage: python tests/search/pauses.py PROGRAM [restart | changes | growth]

Needs the packages numpy and redis, and about 3 GB of memory. All data is synthetic.
"""

import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import redis

PROGRAM, *CHOSEN = sys.argv[1:]
DOCUMENTS, WORDS, VOCABULARY, DIMENSIONS = 100_000, 200, 30_000, 384
VECTOR = f"v VECTOR HNSW 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"
RANDOM = np.random.default_rng(1)
# Like the embeddings of a model, the vectors lie in clusters, and have few independent numbers.
CENTRES, AXES = RANDOM.normal(size=(60, 16)), RANDOM.normal(size=(16, DIMENSIONS))


def vector() -> bytes:
    point = CENTRES[RANDOM.integers(len(CENTRES))] + RANDOM.normal(scale=0.8, size=16)
    return (point @ AXES + RANDOM.normal(size=DIMENSIONS)).astype(np.float32).tobytes()


def nearest(probe: bytes) -> tuple[object, ...]:
    return "FT.SEARCH", "i", "*=>[KNN 10 @v $v]", "NOCONTENT", "DIALECT", 2, "PARAMS", 2, "v", probe


def free_port() -> int:
    """The nodes of a cluster listen 10,000 above this port."""
    for port in range(10_000, 12_700, 100):
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) != 0:
                return port
    raise SystemExit("no port is free")


def send(client: redis.Redis, commands: Iterable[tuple[object, ...]]) -> None:
    pipeline = client.pipeline(transaction=False)
    for command in commands:
        if len(pipeline.execute_command(*command)) == 500:
            pipeline.execute()
    pipeline.execute()


def until_answered(client: redis.Redis, *command: object) -> None:
    while True:
        try:
            client.execute_command(*command)
            return
        except redis.RedisError:
            time.sleep(0.01)


def await_graph(client: redis.Redis) -> None:
    while True:
        info = client.execute_command("FT.INFO", "i")
        if not any(info[info.index(name) + 1] for name in (b"indexing", b"vectors_outside_graph")):
            return
        time.sleep(0.2)


@contextmanager
def running(port: int, *words: str) -> Iterator[redis.Redis]:
    with subprocess.Popen([PROGRAM, *words, "--port", str(port)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            client = redis.Redis(port=port, protocol=2, socket_timeout=600, retry=None)
            until_answered(client, "DBSIZE")
            yield client
        finally:
            process.terminate()


def longest_pause(client: redis.Redis, name: str, change: Callable[[], object]) -> None:
    queries, is_over, pauses = [("FT.SEARCH", "i", "w7 w300", "NOCONTENT"), nearest(vector())], threading.Event(), [0.0]

    def ask() -> None:
        while not is_over.wait(0.02):
            for query in queries:
                began = time.monotonic()
                until_answered(client, *query)
                pauses.append(time.monotonic() - began)

    asker, began = threading.Thread(target=ask), time.monotonic()
    asker.start()
    try:
        change()
        time.sleep(1)
    finally:
        is_over.set()
        asker.join()
    print(f"{name}: {time.monotonic() - began:.0f} s; {len(pauses)} queries, the longest pause {max(pauses):.2f} s", flush=True)


def changes(folder: Path) -> None:
    port, up = free_port(), ("up", "--dir", str(folder / "cluster"))

    def pollux(*words: str) -> None:
        subprocess.run([PROGRAM, *words, *up[1:]], check=True, stdout=subprocess.DEVNULL, stdin=subprocess.DEVNULL)

    # The frequencies of the words fall as in a language.
    shares = 1 / (np.arange(VOCABULARY) + 10)
    stream = [f"w{word}" for word in RANDOM.choice(VOCABULARY, 1_000_000, p=shares / shares.sum())]
    starts = RANDOM.integers(len(stream) - WORDS, size=DOCUMENTS)
    with running(port, *up) as client:
        send(client, (("HSET", key, "t", " ".join(stream[at : at + WORDS]), "v", vector(), "n", key) for key, at in enumerate(starts)))
        client.execute_command(*f"FT.CREATE i SCHEMA t TEXT {VECTOR}".split())
    began = time.monotonic()
    with running(port, *up) as client:
        loaded = time.monotonic() - began
        until_answered(client, "FT.SEARCH", "i", "w7", "NOCONTENT")
        print(f"a restart: keys are served after {loaded:.1f} s, and queries after {time.monotonic() - began:.1f} s", flush=True)
        if CHOSEN == ["restart"]:
            return
        await_graph(client)
        print(f"  the graph is complete after {time.monotonic() - began:.0f} s", flush=True)

        def alter() -> None:
            client.execute_command(*"FT.ALTER i SCHEMA ADD n NUMERIC".split())
            await_graph(client)

        longest_pause(client, "FT.ALTER", alter)
        # One further byte makes another program.
        shutil.copy(PROGRAM, folder / "next")
        with (folder / "next").open("ab") as file:
            file.write(b"\0")
        longest_pause(client, "an upgrade", lambda: pollux("upgrade", "--to", str(folder / "next")))
        pollux("upgrade", "finish")
        pollux("instance", "set", "default", "--edition", "cluster")
        longest_pause(client, "a scaling to two shards", lambda: pollux("instance", "scale", "default", "--shards", "2"))


def growth(folder: Path) -> None:
    with running(free_port(), "server", "--dir", str(folder)) as client:

        def micros(count: int, commands: Iterable[tuple[object, ...]]) -> float:
            def used() -> float:
                cpu = client.info("cpu")
                return cpu["used_cpu_sys"] + cpu["used_cpu_user"]

            commands, before = list(commands), used()
            send(client, commands)
            await_graph(client)
            return 1e6 * (used() - before) / count

        client.execute_command(*f"FT.CREATE i SCHEMA {VECTOR}".split())
        for first, size in ((0, 20_000), (22_000, 200_000)):
            micros(1, (("HSET", key, "v", vector()) for key in range(first, size)))
            query = micros(3000, (nearest(vector()) for _ in range(3000)))
            insert = micros(2000, (("HSET", key, "v", vector()) for key in range(size, size + 2000)))
            print(f"{size} vectors: a query takes {query:.0f} µs of CPU time, and an insert {insert:.0f} µs", flush=True)


for measure, names in ((changes, {"restart", "changes"}), (growth, {"growth"})):
    if not CHOSEN or names & set(CHOSEN):
        with tempfile.TemporaryDirectory() as scratch:
            measure(Path(scratch))
