"""Dramatiq: actors, retries, delays, groups, results."""

from dramatiq import group

from dramatiq_app import fail_once, note

PATIENCE_MS = 120_000
WORKERS = [["dramatiq", "dramatiq_app", "--processes", "1", "--threads", "4"]]


def check() -> None:
    jobs = group([note.message(number) for number in range(100)]).run()
    squares = list(jobs.get_results(block=True, timeout=PATIENCE_MS))
    assert squares == [number * number for number in range(100)], squares
    retried = fail_once.send(100)
    assert retried.get_result(block=True, timeout=PATIENCE_MS) == 100 * 100
    delayed = note.send_with_options(args=(101,), delay=1000)
    assert delayed.get_result(block=True, timeout=PATIENCE_MS) == 101 * 101


def submit(number: int) -> None:
    note.send(number)
