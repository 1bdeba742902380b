"""Tells final refusals and the SDK's signals from failures."""

import concurrent.futures
import contextlib
from collections.abc import Iterator

from langgraph.errors import GraphBubbleUp

from agenthub._tasks.failures import chain_of
from agenthub.frameworks._shared.hook_errors import is_refusal
from agenthub.frameworks._shared.refusals import is_signal, needs_higher_budget

# By name, because some belong to optional packages. Each attempt would get a whole limit, or a new decision.
FINAL_ERRORS = {
    "GraphRecursionError",
    "ModelCallLimitExceededError",
    "ModelRefusalError",
    "OpenAIModerationError",
    "PIIDetectionError",
    "ToolCallLimitExceededError",
}
NO_INTERRUPTS = (
    "nobody can answer the agent's `interrupt`: pass HumanInTheLoopMiddleware through `durable`; for `interrupt_on`, "
    "import `create_deep_agent` from agenthub.frameworks.deepagents; or else add a checkpointer, and use `run_turn`"
)


def is_final(error: BaseException) -> bool:
    return any(each.__name__ in FINAL_ERRORS for each in type(error).__mro__)


def is_final_in_hook(error: Exception) -> bool:
    return is_final(error) or is_refusal(error)


class Signal(BaseException):
    """Carries an exception that is no failure past retrying middleware, and past the step, which would record it."""


@contextlib.contextmanager
def wrapping_signals() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if isinstance(error, GraphBubbleUp | concurrent.futures.CancelledError) or is_signal(error):
            raise Signal(error) from None
        raise


@contextlib.contextmanager
def recording_subtasks() -> Iterator[None]:
    """A sub-task without budget passes retrying middleware, but its step must fail, so that a replay continues it."""
    try:
        yield
    except Signal as signal:
        if any(map(needs_higher_budget, chain_of(error := signal.args[0]))):
            raise error from error.__cause__
        raise
