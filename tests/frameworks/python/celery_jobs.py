"""Celery: groups, chords, chains, retries, delays; results by pub/sub."""

from celery import chain, chord, group

from celery_app import add_up, app, fail_once, note

PATIENCE = 120
WORKERS = [["celery", "-A", "celery_app", "worker", "--pool=threads", "--concurrency=4", "--loglevel=error"]]


def check() -> None:
    squares = group(note.s(number) for number in range(100))().get(timeout=PATIENCE)
    assert squares == [number * number for number in range(100)], squares
    total = chord(note.s(number) for number in range(100, 120))(add_up.s())
    assert total.get(timeout=PATIENCE) == sum(number * number for number in range(100, 120))
    assert chain(note.s(-12), note.s())().get(timeout=PATIENCE) == 12**4
    assert fail_once.delay(120).get(timeout=PATIENCE) == 120 * 120
    assert note.apply_async((121,), countdown=1).get(timeout=PATIENCE) == 121 * 121
    assert app.control.ping(timeout=10), "the worker answers by pub/sub"


def submit(number: int) -> None:
    note.delay(number)
