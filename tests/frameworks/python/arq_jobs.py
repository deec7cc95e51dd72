"""arq: jobs, retries, delays, unique ids. arq adds and takes each job with WATCH and MULTI."""

import asyncio

from arq import Retry, create_pool
from arq.connections import RedisSettings

import work

WORKERS = [["arq", "arq_jobs.WorkerSettings"]]


async def note(_: dict, number: int) -> int:
    return work.note("arq", number)


async def fail_once(context: dict, number: int) -> int:
    if context["job_try"] == 1:
        raise Retry()
    return work.note("arq", number)


class WorkerSettings:
    functions = [note, fail_once]
    redis_settings = RedisSettings.from_dsn(work.URL)


wait = asyncio.new_event_loop().run_until_complete
POOL = wait(create_pool(WorkerSettings.redis_settings))


def check() -> None:
    jobs = [wait(POOL.enqueue_job("note", number)) for number in range(100)]
    jobs.append(wait(POOL.enqueue_job("fail_once", 100)))
    jobs.append(wait(POOL.enqueue_job("note", 101, _defer_by=1, _job_id="unique")))
    assert wait(POOL.enqueue_job("note", 101, _job_id="unique")) is None
    for number, job in enumerate(jobs):
        assert wait(job.result(timeout=120)) == number * number


def submit(number: int) -> None:
    assert wait(POOL.enqueue_job("note", number)) is not None, "arq has dropped the job, because EXEC replied null"
