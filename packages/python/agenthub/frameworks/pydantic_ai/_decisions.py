"""Records what a callback of the program has returned, or what it has told Pydantic AI with an exception."""

import sys
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from pydantic import ValidationError
from pydantic_ai import exceptions

from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks._shared.changes import LOAD_CLASS, is_catching_up, report_change
from agenthub.frameworks._shared.error_forms import described, rebuilt
from agenthub.frameworks._shared.errors import note_missing_attribute
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks._shared.steps import is_recorded
from agenthub.frameworks._shared.values import dump_value, load_value
from agenthub.frameworks.pydantic_ai._failures import is_final, is_hopeless
from agenthub.frameworks.pydantic_ai._run import Run
from agenthub.frameworks.pydantic_ai._usage import SharedUsage, add_usage

# A step that ends with one of these has not failed, and must not be retried.
INSTRUCTIONS = (
    exceptions.CallDeferred,
    exceptions.ModelRetry,
    exceptions.SkipModelRequest,
    exceptions.SkipToolExecution,
    exceptions.ToolFailed,
    exceptions.ToolFailedError,
    exceptions.ToolRetryError,
    ValidationError,
)
# The step for the error of a hook that belongs to no call.
STOPPED = "stopped"


@dataclass
class Outcome:
    value: Any = None
    error: Exception | None = None

    def get(self) -> Any:
        if self.error is not None:
            raise self.error
        return self.value

    def dump(self) -> dict[str, object]:
        return {"raised": described(self.error, sys.maxsize)} if self.error else {"value": dump_value(self.value)}


async def outcome_of(function: Callable[[], object], errors: tuple[type[Exception], ...]) -> Outcome:
    try:
        return Outcome(await resolved(function()))
    except errors as error:
        return Outcome(error=error)


async def decide(
    run: Run, step: tuple[str, str], function: Callable[[], object], *, repeats: bool = False, is_reached: bool = False
) -> Any:
    """The first outcome of the function counts for the task. The run that records it gets the function's own value.

    With `repeats`, a later run calls the function again if it lacks what the function has changed in memory.
    `is_reached` says that the function only returns an outcome which hooks reach in every run.
    """
    if run.began_in_version_1:
        return await resolved(function())
    name, key = step
    live: Outcome | None = None
    has_repeated, runs_once = False, not (repeats or is_reached)

    async def repeat() -> None:
        nonlocal has_repeated
        has_repeated = True
        await outcome_of(function, INSTRUCTIONS)

    async def body() -> object:
        nonlocal live
        with SharedUsage(run) as usage:
            live = await outcome_of(function, INSTRUCTIONS)
        try:
            return live.dump() | usage.stored
        except TypeError as error:
            if runs_once:
                raise refuse(run.job, f"the result of {name!r} can't be stored ({error}): return plain data") from None
            return usage.stored

    stored = await run.steps.decide(
        name,
        body,
        key,
        is_permanent=lambda error: is_hopeless(error) or is_final(error),
        functions=run.callbacks,
        hook=repeat if repeats else None,
    )
    if live:
        return live.get()
    try:
        raised = stored.get("raised") and rebuilt(stored["raised"], partial(note_missing_attribute, run.job))
        outcome = Outcome(error=raised) if isinstance(raised, Exception) else Outcome(load_value(stored["value"]))
    except LookupError:
        if runs_once:
            cure = LOAD_CLASS if stored.keys() & {"raised", "value"} else "return plain data"
            await report_change(
                run.job, f"the result of {name!r} can't be restored, so its function would run again", cure
            )
        return await resolved(function())
    if not has_repeated:
        add_usage(run.usage, stored)
    return outcome.get()


def keep(run: Run, step: tuple[str, str], outcome: Outcome) -> Awaitable[Any]:
    """Records an outcome that hooks have already reached. If the step has a record, that record holds instead."""
    if outcome.error is None or isinstance(outcome.error, INSTRUCTIONS) or is_recorded(run.job, *step):
        return decide(run, step, outcome.get, is_reached=True)
    # An earlier run has passed this hook. Its failure is no change of the agent, so it must not make a new step.
    if is_catching_up(run.job) and not is_final(outcome.error):
        raise outcome.error
    failure: Awaitable[Any] = run.steps.step(step[0], outcome.get, step[1], retry=False, is_permanent=is_final)
    return failure


async def repeat_stop(run: Run) -> None:
    """Raises the error with which a hook has ended the run before, if there is one."""
    if run.has_record(STOPPED):
        await keep(run, run.next_step(STOPPED), Outcome())
