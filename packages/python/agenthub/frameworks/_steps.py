"""The steps in which the adapters record JSON values."""

from collections.abc import Callable
from typing import Any

from agenthub._workers.job import Job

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
