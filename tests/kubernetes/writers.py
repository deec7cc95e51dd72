"""Checked clients of one instance.

All clients increment the same counters. A lost write or a second master gives a value that was acknowledged before.
One client follows the EndpointSlice. The others try each pod directly, and so would find a master that the slice hides.
A pod without the master may relay its clients, so only a pod with the master or a proxy must be in the slice.
A client repeats a key until the write succeeds, and keeps its connection after READONLY, as many libraries do.
"""

import collections
import contextlib
import random
import re
import time
from pathlib import Path

import redis
from control_plane import background, eventually, run
from redis.backoff import NoBackoff
from redis.retry import Retry

KEYS = [f"counter{number}" for number in range(12)]


class Writers:
    def __init__(self, kubelet, name, password):
        self.kubelet, self.name, self.password = kubelet, name, password
        self.acknowledged = []
        self.is_running = True
        # The client that follows the slice: its last write to each key, and its longest time without a write.
        self.last, self.longest_pause = {}, 0
        # The longest time for which a pod took writes without being in the slice.
        self.slice_delay = 0
        self.port = eventually("a slice", lambda: kubelet.slices.objects.get(name, {}).get("ports"))[0]["port"]
        self.threads = [background(self.write, pod) for pod in [None, *(f"pollux-{number}" for number in range(4))]]

    def addresses(self):
        return [item["addresses"][0] for item in self.kubelet.slices.objects.get(self.name, {}).get("endpoints") or []]

    def connect(self, ip=None, password=None):
        ip = ip or random.choice(self.addresses() or ["127.0.0.1"])
        return redis.Redis(
            ip, self.port, password=password or self.password, socket_timeout=1, retry=Retry(NoBackoff(), 0)
        )

    def write(self, pod):
        keys = collections.deque(KEYS)
        while self.is_running:
            ip = pod and getattr(self.kubelet.pods.get(pod), "ip", None)
            if ip or not pod:
                with contextlib.suppress(redis.RedisError):
                    self.write_until_error(pod, ip, keys)
            time.sleep(0.1 if pod else 0.02)

    def is_relay(self, pod: str) -> bool:
        """Whether neither a node nor a proxy listens at the port in this pod. Clients cannot tell that."""
        with contextlib.suppress(OSError, KeyError):
            listeners = run(f"nsenter --target {self.kubelet.pods[pod].pid} --net ss -Hltnp sport = :{self.port}")
            lines = (Path(f"/proc/{pid}/cmdline").read_text() for pid in re.findall(r"pid=(\d+)", listeners))
            return not any(line.split("\0")[1:2] in (["node"], ["proxy"]) for line in lines)
        return True

    def write_until_error(self, pod, ip, keys):
        first, is_listed = None, False
        with self.connect(ip) as client:
            while self.is_running:
                key = keys[0]
                try:
                    self.acknowledged.append((key, client.incr(key)))
                except redis.ReadOnlyError:
                    continue
                keys.rotate()
                now = time.monotonic()
                is_listed = is_listed or ip in self.addresses()
                if ip and not first and not is_listed:
                    is_listed = self.is_relay(pod)
                first = first or now
                if not ip:
                    self.longest_pause = max(self.longest_pause, now - max(self.last.values(), default=now))
                    self.last[key] = now
                elif not is_listed:
                    self.slice_delay = max(self.slice_delay, now - first)
                time.sleep(0.1 if ip else 0.01)

    def settle(self):
        """Waits for a new write to every key, so that a loss shows. Returns how many values were acknowledged twice."""
        since = time.monotonic()
        eventually(f"{self.name} takes writes", lambda: all(self.last.get(key, 0) > since for key in KEYS))
        values = list(self.acknowledged)
        return len(values) - len(set(values))

    def stop(self):
        self.is_running = False
        for thread in self.threads:
            thread.join()
