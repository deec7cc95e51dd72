"""The jobs of all Python frameworks."""

import os
import random

import redis

URL = os.environ["REDIS_URL"]
DATABASE = redis.Redis.from_url(URL)
DIMENSIONS = 16


def embed(text: str) -> list[float]:
    """Stands for a model: equal texts get equal vectors, and other texts get distant vectors."""
    generator = random.Random(text)
    return [generator.gauss(0, 1) for _ in range(DIMENSIONS)]


def note(framework: str, number: int) -> int:
    """A job: `runs:<framework>` counts how often each number was run."""
    DATABASE.hincrby(f"runs:{framework}", number, 1)
    return number * number


def fail_once(framework: str, number: int) -> int:
    """A job that fails at its first run and is tried again."""
    if DATABASE.hincrby(f"tries:{framework}", number, 1) == 1:
        raise RuntimeError("the first try of this job fails")
    return note(framework, number)
