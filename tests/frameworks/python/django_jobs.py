"""Django's cache. `set_many` is a MULTI with MSET and EXPIRE."""

from django.conf import settings
from django.core.cache import cache

import work

WORKERS: list[list[str]] = []
# `clear` empties the database, so the cache does not share the database of the other frameworks.
settings.configure(
    CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"{work.URL}/1"}}
)


def check() -> None:
    for number in range(100):
        submit(number)
    assert cache.add("visits", 1) and not cache.add("visits", 5)
    assert cache.incr("visits") == 2 and cache.touch("visits", 60)
    cache.clear()
    assert cache.get_many(["visits", *(f"page:{number}:0" for number in range(100))]) == {}


def submit(number: int) -> None:
    pages = {f"page:{number}:{part}": [number, part] for part in range(5)}
    cache.set_many(pages)
    assert cache.get_many(pages) == pages
    first, *others = pages
    cache.delete_many(others)
    assert list(cache.get_many(pages)) == [first]
    work.note("django", number)
