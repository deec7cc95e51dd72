"""rq: jobs, retries, dependencies, results."""

from rq import Queue, Retry

from work import DATABASE, URL, fail_once, note

WORKERS = [["rq.cli", "worker", "--url", URL, "pollux"]] * 2
QUEUE = Queue("pollux", connection=DATABASE)


def check() -> None:
    jobs = [QUEUE.enqueue(note, "rq", number) for number in range(100)]
    jobs += [QUEUE.enqueue(fail_once, "rq", number, retry=Retry(max=2)) for number in range(100, 110)]
    last = QUEUE.enqueue(note, "rq", 110, depends_on=jobs)
    assert last.latest_result(timeout=120), "the dependent job runs"
    for number, job in enumerate([*jobs, last]):
        assert job.return_value(refresh=True) == number * number, (job, job.get_status())
    assert len(QUEUE) == 0 and len(QUEUE.failed_job_registry) == 0


def submit(number: int) -> None:
    QUEUE.enqueue(note, "rq", number)
