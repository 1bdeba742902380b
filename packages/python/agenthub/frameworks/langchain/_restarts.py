"""Removes the text of a dropped response from the task's output."""

from agenthub._workers.job import Job
from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks._shared.refusals import run_of


def can_discard_output(job: Job) -> bool:
    return run_of(job).scope().chunk_count > 0


async def discard_output(job: Job) -> None:
    """Cuts the running step off, and ends the run without using an attempt. Readers then discard the step's output."""
    run = run_of(job)
    scope = run.scope()
    outer = scope.ancestors[0]
    with run.lock:
        call = next(each for each in outer.pending() if each.id == scope.id)
        run.idling.restarts = True
    await resolved(run.dispatch(scope, "a restart", lambda runner: run.block(runner, outer, call)))
