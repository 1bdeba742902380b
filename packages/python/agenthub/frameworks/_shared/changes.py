"""Applies `on_change` to a changed agent that makes no new call, so that the worker would not notice the change."""

from agenthub._steps.warnings import ACCEPT_STORED, TO_CONTINUE, describe_call
from agenthub._tasks.step_errors import ReplayWarning
from agenthub._workers.job import Job
from agenthub._workers.step_methods import adapter_step
from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks._shared.refusals import run_of, warn

# Example: a tool has charged, and is then renamed. A new response would call the tool again, with another key.
REJECTED_RESPONSE = "the agent rejects a response that it has accepted before"


async def report_change(job: Job, change: str, cure: str = TO_CONTINUE) -> None:
    """Holds the task and raises `Suspended`, or warns and returns. `cure` continues a held task."""
    run = run_of(job)
    if not run.changes.holds():
        warn(job, "diverged", f'{change}; on_change="hold" stops such a task (see "Held tasks")')
        return
    run.hold(ReplayWarning("held", f"{change}; {cure}"))
    # This step does not start. Like any call of a held task, it raises when the running steps have finished.
    await resolved(adapter_step(job, "framework", "held", lambda: None))


def invalid_response(step: str, *, holds: bool) -> ReplayWarning:
    advice = ACCEPT_STORED if holds else 'on_change="hold" stops such a task (see "Validators")'
    return ReplayWarning(
        "held" if holds else "diverged",
        f"the recorded response of {describe_call('step', step)} is no longer valid, although an earlier run has "
        f"continued after it; {advice}",
    )


def is_catching_up(job: Job) -> bool:
    """Whether the caller has yet to pass the point of the task's last suspension."""
    run = run_of(job)
    with run.lock:
        (scope := run.call_scope()).prepare()
        return scope.catch_up is not None and not scope.catch_up.is_done
