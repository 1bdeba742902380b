"""Finds the job of the running handler, for code that does not get it as an argument."""

from agenthub._workers.job import Job, job_of_context


def running_job() -> Job | None:
    """Like `current_job`, but returns None outside a handler."""
    return job_of_context.get()


def current_job() -> Job:
    """The job of the handler that has called this code, such as a tool of an agent framework.

    Asyncio tasks, `asyncio.to_thread` and steps inherit the job. For another thread, use `Job.bind`. Raises RuntimeError
    outside a handler.
    """
    if (job := running_job()) is None:
        raise RuntimeError(
            "current_job() was called outside a handler. If a handler has started this thread, wrap the thread's "
            "function with `job.bind`"
        )
    return job
