"""Recognizes a request that a hook makes with the run's model, such as a summary. It is no part of the output."""

import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from pydantic_ai.durable_exec import ModelRequestParams

HOOKS = "after_model_request", "before_model_request", "compact_history", "prepare_model_request", "process_history"

in_side_request: ContextVar[bool] = ContextVar("agenthub.pydantic_ai.in_side_request", default=False)


def is_side_request(params: ModelRequestParams, run_id: str | None) -> bool:
    """Such a request has the context of the run. It differs by its caller, or by the id of another agent's run."""
    if params.messages[-1].run_id not in {None, run_id, *(each.run_id for each in params.run_context.messages)}:
        return True
    frame = inspect.currentframe()
    while frame and frame.f_code.co_name not in HOOKS:
        frame = frame.f_back
    return frame is not None


@contextmanager
def making_side_request(is_side: bool) -> Iterator[None]:
    token = in_side_request.set(is_side)
    try:
        yield
    finally:
        in_side_request.reset(token)
