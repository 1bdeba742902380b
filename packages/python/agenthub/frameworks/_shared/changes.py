"""Applies `on_change` to a replay that differs from its record without a new call, so that the worker would not notice."""

from agenthub._base.errors import Suspended
from agenthub._steps.warnings import ACCEPT_STORED, TO_CONTINUE, describe_call
from agenthub._workers.job import Job
from agenthub._workers.step_methods import adapter_step
from agenthub._workers.steps.scope import Scope
from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks._shared.refusals import refuse, run_of

# Example: a tool has charged, and is then renamed. A new response would call the tool again, with another key.
REJECTED_RESPONSE = "the agent rejects a response that it has accepted before"
LOAD_CLASS = "define or import the class at the top of a module"


def note_change(job: Job, change: str, cure: str = TO_CONTINUE, scope: Scope | None = None) -> bool:
    """Holds the task and returns True, unless `on_change` accepts the change. The next call then raises `Suspended`."""
    run = run_of(job)
    with run.lock:
        (scope := scope or run.call_scope()).prepare()
    if is_held := run.changes.diverge(scope, change, cure):
        # A step around the caller must not record what it makes of the change.
        scope.has_lost_wait = True
    return is_held


async def report_change(job: Job, change: str, cure: str = TO_CONTINUE) -> None:
    """Like `note_change`, but raises `Suspended` when the running steps have finished."""
    if note_change(job, change, cure):
        # This step does not start.
        await resolved(adapter_step(job, "framework", "held", lambda: None))


def stop_at_change(job: Job, change: str, cure: str = TO_CONTINUE) -> None:
    """Like `report_change`, for a caller that can't wait."""
    if note_change(job, change, cure):
        raise Suspended


def hold_or_refuse(job: Job, change: str, cure: str) -> BaseException:
    """The error for a change that `on_change` can't accept."""
    if run_of(job).changes.holds():
        note_change(job, change, cure)
        return Suspended()
    return refuse(job, f"{change}; {cure}")


def note_invalid_response(job: Job, step: str, scope: Scope | None = None) -> bool:
    call = describe_call("step", step)
    change = f"the recorded response of {call} is no longer valid, although an earlier run has continued after it"
    return note_change(job, change, ACCEPT_STORED, scope)


def is_catching_up(job: Job) -> bool:
    """Whether the caller's scope has yet to repeat a recorded call."""
    run = run_of(job)
    with run.lock:
        (scope := run.call_scope()).prepare()
        return scope.is_behind
