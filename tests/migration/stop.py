"""Measures the stop of writes at the cutover from a redis-server that refuses PSYNC, while clients write.

usage: python tests/migration/stop.py PROGRAM [KEYS [fenced | hidden]]

fenced: Pollux stops the writers. hidden: the source also refuses CONFIG, so the script stops the writers when the
cutover waits for them. Needs the package redis.
"""

import itertools
import json
import random
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import redis

PROGRAM = sys.argv[1]
KEYS = int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
MODES = sys.argv[3:] or ["fenced", "hidden"]
BATCH_EVERY = 0.005


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 3600
    while time.monotonic() < deadline:
        with suppress(redis.ConnectionError):
            if condition():
                return
        time.sleep(0.02)
    raise SystemExit("no progress for an hour")


@contextmanager
def running(*words: str) -> Iterator[redis.Redis]:
    port, quiet = free_port(), subprocess.DEVNULL
    with subprocess.Popen([*words, "--port", str(port)], stdin=quiet, stdout=quiet, stderr=quiet) as process:
        try:
            client = redis.Redis(port=port, protocol=2, socket_timeout=600, retry=None)
            until(client.ping)
            yield client
        finally:
            process.terminate()


class Writer(threading.Thread):
    """Sends transactions of ten writes to the side that accepts them, and notes when each was acknowledged."""

    def __init__(self, *sides: redis.Redis) -> None:
        super().__init__(daemon=True)
        self.sides, self.acknowledged = list(sides), []
        self.is_paused = self.is_over = False

    def run(self) -> None:
        while not self.is_over:
            time.sleep(BATCH_EVERY)
            if self.is_paused:
                continue
            batch = self.sides[0].pipeline().incr("batches")
            for _ in range(3):
                number = random.randrange(KEYS)
                batch.set(f"key:{number}", random.random()).hset(f"session:{number}", "seen", 1)
                batch.expire(f"session:{number}", 3600)
            try:
                batch.execute()
                self.acknowledged.append(time.monotonic())
            except redis.ResponseError as error:
                assert "NOREPLICAS" in str(error) or isinstance(error, redis.ReadOnlyError), error
                self.sides.reverse()


def measure(mode: str, folder: str) -> None:
    def migrate(*words: str) -> dict:
        command = [PROGRAM, "migrate", *words, "default", "--json", "--dir", f"{folder}/cluster"]
        return json.loads(subprocess.run(command, check=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE).stdout)

    def stop_writer() -> None:
        until(lambda: migrate("status")["stage"] == "switching")
        writer.is_paused = True

    refused = ["PSYNC", "SYNC", *(["CONFIG"] if mode == "hidden" else [])]
    options = ["--save", "", "--dir", folder, "--enable-debug-command", "local", "--notify-keyspace-events", "EA"]
    options += [word for name in refused for word in ["--rename-command", name, ""]]
    with running("redis-server", *options) as source, running(PROGRAM, "up", "--dir", f"{folder}/cluster") as instance:
        source.execute_command("DEBUG", "POPULATE", KEYS, "key", 32)
        writer = Writer(source, instance)
        writer.start()
        migrate("start", "--from", f"redis://127.0.0.1:{source.get_connection_kwargs()['port']}")
        if mode == "hidden":
            threading.Thread(target=stop_writer, daemon=True).start()
        begun, first = time.monotonic(), len(writer.acknowledged)
        result = migrate("cutover", "--timeout", "3600", *(["--writers-stopped"] if mode == "hidden" else []))
        ended = time.monotonic()
        if mode == "hidden":
            writer.sides, writer.is_paused = [instance], False
        until(lambda: writer.acknowledged[-1] > ended)
        writer.is_over = True
        writer.join()
        assert int(instance.get("batches")) == len(writer.acknowledged), "acknowledged writes are lost"
    times = writer.acknowledged[first - 1 :]
    stop = max(later - earlier for earlier, later in itertools.pairwise(times))
    print(
        f"{mode}: {KEYS} keys, {10 * len(times) / (ended - begun - stop):.0f} writes a second: the cutover took "
        f"{ended - begun:.1f} s, and the stop of writes {stop:.2f} s. Warnings: {result['warnings']}",
        flush=True,
    )


for chosen in MODES:
    with tempfile.TemporaryDirectory() as scratch:
        measure(chosen, scratch)
