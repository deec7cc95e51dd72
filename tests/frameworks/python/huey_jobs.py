"""Huey: tasks, retries, delays, priorities, locks."""

from huey_app import fail_once, note, note_soon, under_lock

PATIENCE = 120
WORKERS = [["huey.bin.huey_consumer", f"huey_app.{name}", "--workers=3"] for name in ("plain", "urgent")]


def check() -> None:
    results = [note(number) for number in range(100)]
    results += [fail_once(100), note.schedule((101,), delay=1), note_soon(102)]
    for number, result in enumerate(results):
        value = result.get(blocking=True, timeout=PATIENCE, preserve=True)
        assert value == number * number, (number, value)
    assert under_lock(103) == 103 * 103


def submit(number: int) -> None:
    note(number)
