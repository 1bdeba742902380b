"""The steps in which the adapters record JSON values."""

from collections.abc import Callable
from typing import Any

from agenthub._workers.job import Job
from agenthub._workers.steps.scope import current_scope

# The tokens of a call are unknown before it. With any estimate, the call is subject to the budget and the throttles.
NOMINAL_ESTIMATE = 1


def record(job: Job, name: str, function: Callable[[], object], key: str = "", *, calls_model: bool = False) -> Any:
    """Like `Job.step`. A step that calls a model is refused once the budget is spent, and waits for cost throttles."""
    if not calls_model:
        return job.step(name, function, key=key, result=object)

    def call() -> object:
        # Otherwise a call that fails would count with the estimate.
        job.report_cost(0)
        return function()

    # Unlike `call`, a lambda runs on the caller's event loop.
    return job.step(name, lambda: call(), key=key, cost=NOMINAL_ESTIMATE, result=object)


def can_wait() -> bool:
    """In a journal of release 0.3.0, only the handler itself can wait, and no step."""
    scope = current_scope.get()
    return scope is None or scope.shared.recorder.is_ordered


def is_muted() -> bool:
    """Whether readers already have what the running step emits now."""
    scope = current_scope.get()
    return scope is not None and scope.is_muted


def continue_from_checkpoint() -> None:
    """Declares that the running step may omit calls of its earlier runs."""
    if scope := current_scope.get():
        with scope.shared.lock:
            scope.continue_from_state()
