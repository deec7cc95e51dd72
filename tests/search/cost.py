"""Measures JSON and search at an empty `pollux server`: memory, stalls, CPU time beside hashes, and vectors beside faiss.

usage: python tests/search/cost.py PORT VECTORS.npy [memory] [stalls] [paths] [vectors]

Needs the packages faiss-cpu, numpy and redis, and redis-benchmark. The file has real embeddings of the length 1, as rows of
32-bit floats. Its last 500 rows are the queries.
`embed.py` makes such a file. The times of Pollux include its network and protocol.
"""

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from statistics import median

import faiss
import numpy as np
import redis

PORT, FILE, *CHOSEN = sys.argv[1:]
SERVER = redis.Redis(port=int(PORT), protocol=2, socket_timeout=600)
QUERIES, NEAREST, TURNS, DOCUMENTS, REQUESTS = 500, 10, 9, 200_000, 1_000_000


def send(commands: Iterable[tuple[object, ...]]) -> list[list[bytes]]:
    pipeline, replies = SERVER.pipeline(transaction=False), []
    for command in commands:
        if len(pipeline.execute_command(*command)) == 500:
            replies += pipeline.execute()
    return replies + pipeline.execute()


def cpu_seconds(work: Callable[[], object]) -> float:
    def used() -> float:
        cpu = SERVER.info("cpu")
        return cpu["used_cpu_sys"] + cpu["used_cpu_user"]

    before = used()
    work()
    return used() - before


def figure(name: str) -> float:
    info = SERVER.execute_command("FT.INFO", "i")
    return float(info[info.index(name.encode()) + 1])


def document(number: int) -> str:
    user = {"id": number, "name": "Ada Lovelace", "email": f"ada.{number}@example.com", "age": 36, "active": True}
    return json.dumps({**user, "tags": ["maths", "engines"], "x": 1.5}, separators=(",", ":"))


def memory() -> None:
    before, numbers = SERVER.info("memory")["used_memory"], range(DOCUMENTS)
    send(("JSON.SET", f"user:{number:09}", "$", document(number)) for number in numbers)
    text = sum(14 + len(document(number)) for number in numbers) / DOCUMENTS
    used = (SERVER.info("memory")["used_memory"] - before) / DOCUMENTS
    print(f"a document with its key: {text:.0f} bytes of text take {used:.0f}, {used / text:.2f} x")
    SERVER.execute_command(*"FT.CREATE i ON JSON SCHEMA $.email AS e TEXT $.tags[*] AS t TAG $.id AS n NUMERIC".split())
    sizes = []
    for turn in range(11):
        send(("JSON.SET", f"user:{number:09}", "$", document(number + turn * DOCUMENTS)) for number in numbers)
        SERVER.execute_command("FT.SEARCH", "i", "*", "LIMIT", 0, 0)
        sizes.append(figure("total_index_memory_sz_mb"))
    print(f"an index after ten times as many updates as documents: {sizes[-1] / sizes[0]:.2f} x its first size")


def stalls() -> None:
    send(("JSON.SET", f"user:{number:09}", "$", document(number)) for number in range(DOCUMENTS))
    SERVER.execute_command(*"FT.CREATE i ON JSON SCHEMA $.email AS e TAG $.id AS n NUMERIC".split())
    SERVER.execute_command(*"FT.SEARCH i * LIMIT 0 0 TIMEOUT 0".split())
    for command in (
        f"FT.SEARCH i * LIMIT 0 {DOCUMENTS}",
        "FT.SEARCH i * SORTBY e DESC",
        "FT.AGGREGATE i * GROUPBY 1 @e REDUCE SUM 1 @n AS sum SORTBY 2 @sum DESC",
        "FT.DROPINDEX i DD",
    ):
        began, waits = time.monotonic(), []
        with subprocess.Popen(["redis-cli", "-e", "-p", PORT, *command.split()], stdout=subprocess.DEVNULL) as client:
            while client.poll() is None:
                before = time.monotonic()
                SERVER.json().set(f"user:{len(waits):09}", "$", {"id": 1})
                waits.append(time.monotonic() - before)
        if client.returncode != 0:
            raise SystemExit(f"{command} has failed")
        print(f"{command}: {1e3 * (time.monotonic() - began):.0f} ms; a writer waits at most {1e3 * max(waits):.1f} ms")


def paths() -> None:
    def micros(*words: str) -> float:
        benchmark = ["redis-benchmark", "-p", PORT, "-n", str(REQUESTS), "-P", "16", "-q", *words]
        return 1e6 * cpu_seconds(lambda: subprocess.run(benchmark, check=True, capture_output=True)) / REQUESTS

    large = {f"field{number}": json.loads(document(number)) for number in range(7000)}
    SERVER.execute_command("JSON.MSET", "small", "$", document(1), "large", "$", json.dumps(large))
    SERVER.hset("hash", mapping={name: str(value) for name, value in json.loads(document(1)).items()})
    get, put = micros("HGET", "hash", "age"), micros("HSET", "hash", "age", "37")
    for key, path in (("small", "$.age"), ("large", "$.field3500.age")):
        ratios = micros("JSON.GET", key, path) / get, micros("JSON.SET", key, path, "37") / put
        print(f"one path in a {key} document: JSON.GET {ratios[0]:.2f} x HGET, JSON.SET {ratios[1]:.2f} x HSET")


def vectors() -> None:
    rows = np.load(FILE)
    data, probes = rows[:-QUERIES], rows[-QUERIES:]
    faiss.omp_set_num_threads(1)
    graph, began = faiss.IndexHNSWFlat(data.shape[1], 16, faiss.METRIC_INNER_PRODUCT), time.process_time()
    graph.hnsw.efConstruction = 200
    graph.add(data)
    peer_seconds, scan = time.process_time() - began, faiss.downcast_index(graph.storage)

    def build() -> None:
        options = f"TYPE FLOAT32 DIM {data.shape[1]} DISTANCE_METRIC COSINE"
        SERVER.execute_command(*f"FT.CREATE i SCHEMA share TAG v VECTOR HNSW 6 {options}".split())
        shares = ["50,1" if number % 100 == 0 else "50" if number % 2 == 0 else "rest" for number in range(len(data))]
        send(("HSET", number, "share", shares[number], "v", vector.tobytes()) for number, vector in enumerate(data))
        while figure("vectors_outside_graph") > 0:
            time.sleep(0.5)

    print(f"a graph of {len(data)} vectors: {cpu_seconds(build):.1f} s, faiss {peer_seconds:.1f} s")
    for query, step in (("*", 1), ("@share:{50}", 2), ("@share:{1}", 100)):
        truth = [set(step * np.argsort(-(data[::step] @ probe))[:NEAREST]) for probe in probes]

        def recall(found: Iterable[Iterable[int]]) -> float:
            return sum(len(wanted & set(hits)) for wanted, hits in zip(truth, found)) / (NEAREST * QUERIES)

        def ask() -> list[list[bytes]]:
            head = ("FT.SEARCH", "i", f"{query}=>[KNN {NEAREST} @v $v]", "NOCONTENT", "DIALECT", 2)
            return send((*head, "PARAMS", 2, "v", probe.tobytes()) for probe in probes)

        def ask_peer(index: faiss.Index, parameters: faiss.SearchParameters) -> tuple[float, float]:
            """The CPU time and the recall."""
            began = time.process_time()
            found = [index.search(probe[None], NEAREST, params=parameters)[1][0] for probe in probes]
            return time.process_time() - began, recall(found)

        own = recall(map(int, reply[1:]) for reply in ask())
        bits = np.packbits(np.arange(len(data)) % step == 0, bitorder="little")
        selector = {"sel": faiss.IDSelectorBitmap(bits)} if step > 1 else {}
        # faiss gets its faster way to the same recall: a scan, or its graph with the least effort.
        way, effort = (scan, faiss.SearchParameters(**selector)), 16
        scan_seconds = ask_peer(*way)[0]
        while True:
            parameters = faiss.SearchParametersHNSW(efSearch=effort, **selector)
            seconds, reached = ask_peer(graph, parameters)
            if seconds > scan_seconds:
                break
            if reached >= own:
                way = (graph, parameters)
                break
            effort += 1 + effort // 30
        # The speed of a machine drifts, so both take turns.
        turns = [(cpu_seconds(ask), ask_peer(*way)[0]) for _ in range(TURNS)]
        millis, ratios = 1e3 * median(pollux for pollux, _ in turns) / QUERIES, [pollux / peer for pollux, peer in turns]
        print(
            f"{100 // step} % match: recall {own:.3f} in {millis:.3f} ms, "
            f"{median(ratios):.2f} x faiss ({min(ratios):.2f} to {max(ratios):.2f})"
        )


if SERVER.dbsize() > 0:
    raise SystemExit("the server must be empty")
for measure in (memory, stalls, paths, vectors):
    if not CHOSEN or measure.__name__ in CHOSEN:
        measure()
        SERVER.flushall()
