"""The options that all adapters have."""

import math
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import Any, SupportsFloat

from agenthub._base.arguments import InvalidArgument, invalid
from agenthub._base.errors import StepMisuse
from agenthub._steps.answerers import checked_answerers
from agenthub._tasks.cost import MAX_COST
from agenthub._workers.current import current_job
from agenthub.frameworks._shared.approvers import AnswerersOption
from agenthub.frameworks._shared.output import OutputMode, StreamOption, check_output
from agenthub.frameworks._shared.refusals import refuse, run_of

DEFAULT_STALL_TIMEOUT_S = 120.0


@dataclass(frozen=True)
class ModelUsage:
    """The tokens of one call of a model, for an adapter's option `cost`."""

    input_tokens: int
    """Includes the cached ones."""
    output_tokens: int
    cached_input_tokens: int = 0
    raw: Any = None
    """The framework's own usage object."""


StateOption = bool | Collection[str] | None
CostFunction = Callable[[str, ModelUsage], SupportsFloat]


@dataclass(frozen=True)
class Options:
    """Raises ValueError for an invalid option."""

    state: StateOption = None
    cost: CostFunction | None = None
    stall_timeout_s: float | None = DEFAULT_STALL_TIMEOUT_S
    answerers: AnswerersOption = None
    output: OutputMode | None = None
    stream: StreamOption = None

    def __post_init__(self) -> None:
        state, seconds = self.state, self.stall_timeout_s
        has_names = isinstance(state, list | tuple | set | frozenset) and all(isinstance(each, str) for each in state)
        if not (isinstance(state, bool | None) or has_names):
            raise invalid("state", "True, False, or a list of field names", state)
        if self.cost is not None and not callable(self.cost):
            raise invalid("cost", "a function of a model's name and its usage", self.cost)
        if seconds is not None and not (type(seconds) in (int, float) and seconds > 0):
            raise invalid("stall_timeout_s", "a positive number of seconds, or None", seconds)
        if self.output is not None:
            check_output(self.output)
        if isinstance(self.stream, bool):
            raise InvalidArgument(f"`stream={self.stream}` was removed, because it is the default; remove the argument")
        if self.stream not in (None, "always", "auto"):
            raise invalid("stream", '"always" or "auto"', self.stream)
        if self.answerers is not None and not callable(self.answerers):
            try:
                checked_answerers(self.answerers)
            except StepMisuse as error:
                raise InvalidArgument(str(error)) from None

    def inheriting(self, outer: "Options") -> "Options":
        """The options of an inner agent. For example, it must not add tokens to a budget in money."""
        timed = outer if self.stall_timeout_s == DEFAULT_STALL_TIMEOUT_S else self
        return replace(
            self,
            cost=self.cost or outer.cost,
            stall_timeout_s=timed.stall_timeout_s,
            answerers=self.answerers or outer.answerers,
            stream=self.stream or outer.stream,
        )

    def report_usage(self, model: str, usage: ModelUsage) -> None:
        """Adds the cost of one call to the running step. A faulty `cost` fails the task, because a retry pays again."""
        job = current_job()
        try:
            cost = whole_cost(self.cost(model, usage) if self.cost else usage.input_tokens + usage.output_tokens)
        except Exception as error:
            # The function may rely on `raw`, which a response without usage lacks.
            if usage != ModelUsage(0, 0):
                raise refuse(job, f"the function `cost` has failed for the model {model!r}: {error!r}") from error
            cost = 0
        if not (cost or self.cost) and run_of(job).has_budget:
            problem = f"the model {model!r} has reported no usage, so the task's budget can't limit its calls"
            advice = "make the provider report usage, or return an estimate from the option `cost`"
            raise refuse(job, f"{problem}: {advice}")
        job.report_cost(cost)


def check_removed(arguments: Mapping[str, object], function: str = "") -> None:
    """Raises TypeError for `hook_errors`. With the name of a `function`, also for any other argument."""
    if "hook_errors" in arguments:
        raise TypeError('`hook_errors` was removed, because "final" is now the only behaviour; remove the argument')
    if function and arguments:
        raise TypeError(f"{function}() got an unexpected keyword argument {next(iter(arguments))!r}")


def whole_cost(cost: object) -> int:
    """Rounds up, so that small calls are not free. Ignores the error of binary fractions, as in `100 * 0.07`."""
    if isinstance(cost, bool) or not isinstance(cost, SupportsFloat) or not 0 <= float(cost) <= MAX_COST:
        raise ValueError(f"a cost must be a number from 0 to {MAX_COST}, not {cost!r}")
    return math.ceil(float(cost) * (1 - 1e-14))
