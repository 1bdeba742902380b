"""The options of handlers that a hub can set for all its workers. Pure."""

import functools
import inspect
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Literal, ParamSpec, TypeVar, get_args

from agenthub._base.arguments import MAX_UINT32, invalid
from agenthub._steps.retry_policy import NO_POLICY, Retry, RetryOption, StepPolicy, Timeout
from agenthub._tasks.messages import Task

P = ParamSpec("P")
T = TypeVar("T")

OnChange = Literal["continue", "hold"]
"""Whether a call of a changed handler starts, or the task waits for a worker whose code fits its journal."""
OnChangeOption = OnChange | Callable[[Task], OnChange] | None


@dataclass(frozen=True, slots=True)
class HandlerOptions:
    """The validated options of a hub or a worker."""

    steps: StepPolicy = NO_POLICY
    is_retry_set: bool = False
    on_change: OnChange | Callable[[Task], OnChange] = "hold"
    version: int = 0

    def overridden(
        self,
        on_change: OnChangeOption = None,
        version: int | None = None,
        step_retry: RetryOption = None,
        step_timeout_s: Timeout = None,
    ) -> "HandlerOptions":
        """None keeps a value. Raises InvalidArgument."""
        is_function = callable(on_change) and not inspect.iscoroutinefunction(on_change)
        if not is_function and on_change not in (None, *get_args(OnChange)):
            raise invalid("on_change", "'continue', 'hold', or a plain function that returns one of these", on_change)
        if version is not None and (type(version) is not int or not 0 <= version <= MAX_UINT32):
            raise invalid("version", f"an integer from 0 to {MAX_UINT32}", version)
        return HandlerOptions(
            self.steps.overridden(step_retry, step_timeout_s, "step_"),
            self.is_retry_set or step_retry is not None,
            self.on_change if on_change is None else on_change,
            self.version if version is None else version,
        )

    def own_steps(self, max_attempts: int) -> StepPolicy:
        """The policy of the steps that no adapter makes. By default, they get no more tries than their task."""
        tries = min(max_attempts or Retry.max_attempts, Retry.max_attempts)
        return self.steps if self.is_retry_set else replace(self.steps, retry=Retry(tries))

    def on_change_for(self, task: Task) -> OnChange:
        """Raises what a function raises, or InvalidArgument if it returns another value."""
        chosen = self.on_change(task) if callable(self.on_change) else self.on_change
        if chosen not in get_args(OnChange):
            raise invalid("the result of on_change", "'continue' or 'hold'", chosen)
        return chosen


NO_OPTIONS = HandlerOptions()


def refuses_defaults(function: Callable[P, T]) -> Callable[P, T]:
    """Makes a function raise a TypeError that says what to do with the argument `defaults`."""

    @functools.wraps(function)
    def checked(*args: P.args, **kwargs: P.kwargs) -> T:
        if "defaults" in kwargs:
            raise TypeError("`defaults` was removed, because its behaviour is now the only one; remove the argument")
        return function(*args, **kwargs)

    return checked
