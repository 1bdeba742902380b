"""Decides which errors of a failed scope the next attempt and a replay discard. Pure."""

import bisect
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Literal

from agenthub._steps import warnings
from agenthub._steps.ids import scope_of
from agenthub._steps.journal import RecordedStep
from agenthub._steps.outages import EscapedOutage
from agenthub._tasks.failures import chain_of, classify
from agenthub.v1 import stream_pb2

# The broker's limit.
MAX_PLANNED_DISCARDS = 1000


@dataclass(eq=False, slots=True)
class Failure:
    """An error that a scope has got from one of its calls."""

    kind: Literal["step", "request", "timeout", "cancellation"]
    id: str
    error: BaseException
    name: str = ""
    is_final: bool = False
    was_handled: bool = False
    """An earlier run has continued after the error."""
    hides_error: bool = False
    """The cancelled step has failed, but the handler has not got that error."""
    has_reaction: bool = False
    """The code that has got the error has called a step since."""
    outage_ms: int | None = None
    """See `StepError.outage_ms`."""
    has_retry: bool = False
    """The step or its handler has a retry policy, so the handler may take the error for final."""
    has_inner_records: bool = False
    branch: object = None
    # The counts of the scope when it has got the error.
    calls: int = 0
    steps: int = 0
    waits: int = 0
    step_number: int = 0
    """The count of steps after its own call."""

    def discard(self) -> stream_pb2.Step:
        """The event that makes a later run repeat the call. Readers skip it if they have not seen a failure."""
        is_hidden = self.kind in ("request", "cancellation") and not self.hides_error
        return stream_pb2.Step(id=self.id, name=self.name, state=stream_pb2.STEP_STATE_DISCARDED, subtask=is_hidden)


class Failures:
    """The errors that one scope has got, in order."""

    def __init__(self) -> None:
        self.all: list[Failure] = []
        self._calls = self._steps = self._waits = 0
        self._step_numbers: dict[str, int] = {}
        # By the branch that has got them, or under None if no other branch had a call.
        self._without_reaction: dict[object, list[Failure]] = {}
        # The steps and sub-tasks that no adapter has made, each with the count of calls, its id and its branch.
        self._own_work: list[tuple[int, str, object]] = []

    def add(self, failure: Failure, branch: object = None) -> None:
        failure.calls, failure.steps, failure.waits = self._calls, self._steps, self._waits
        failure.step_number = self._step_numbers.get(failure.id, 0)
        failure.branch = branch
        self.all.append(failure)
        self._without_reaction.setdefault(branch, []).append(failure)

    def count_call(self, kind: str, call_id: str = "", branch: object = None, *, is_own: bool = True) -> None:
        """`branch` is None for code that may have got the error of any branch."""
        self._calls += 1
        self._waits += kind == "wait"
        if is_own and kind != "wait":
            self._own_work.append((self._calls, call_id, branch))
        if kind == "step":
            self._steps = self._step_numbers[call_id] = self._steps + 1
            for each in list(self._without_reaction) if branch is None else (None, branch):
                for failure in self._without_reaction.pop(each, ()):
                    failure.has_reaction = True

    def judge_outage(self, error: BaseException, *, can_plan: bool) -> EscapedOutage | None:
        """The outage that has led to the error, if any. With `can_plan`, compensated failures become final."""
        outages = [each for each in self._blamed(error) if each.outage_ms is not None]
        if not outages or classify(error).retry_later_ms:
            return None
        failed = {each.id for each in self.all if each.outage_ms is not None and not each.has_inner_records}
        last = {branch: calls for calls, call_id, branch in self._own_work if call_id not in failed}
        is_final = any(each.is_final for each in outages)
        for each in outages:
            branches = last if each.branch is None else (None, each.branch)
            if each.has_retry and any(last.get(branch, 0) > each.calls for branch in branches):
                is_final, each.is_final = True, each.is_final or can_plan
        return EscapedOutage(max(each.outage_ms or 0 for each in outages), is_final)

    def to_discard(self, error: BaseException) -> list[Failure]:
        """The calls that must run again, because their errors have led to the error that has ended the scope.

        The timeout of a question counts only if the error is permanent, so that a replay asks again, but not a retry.
        """
        blamed, is_permanent = set(self._blamed(error)), classify(error).permanent
        discards: list[Failure] = []
        has_final = False
        for each in self.all:
            if each.kind == "cancellation" and (discards or has_final):
                # The discard of the earlier error includes the cancellation.
                if each.hides_error:
                    discards.append(each)
            elif each in blamed and self._stays(each, is_permanent):
                has_final = True
            elif each in blamed and (is_permanent or each.kind != "timeout"):
                discards.append(each)
        return discards

    def with_lasting_reaction(self, discards: list[Failure]) -> Iterator[Failure]:
        """The discarded steps after which the handler has made a step that stays, unlike a failed fallback."""
        steps = [each for each in discards if each.name and each.kind != "request"]
        discarded = sorted(each.step_number for each in steps)
        for each in steps:
            if each.has_reaction and self._steps - each.steps > len(discarded) - bisect.bisect(discarded, each.steps):
                yield each

    def replay_plan(self, error: BaseException, steps: Mapping[str, RecordedStep]) -> stream_pb2.ReplayPlan | None:
        """What a replay of the dead letter discards besides `to_discard`."""
        blamed = [each for each in self._blamed(error) if each.kind != "cancellation"]
        is_permanent = classify(error).permanent
        failed = [each for each in self.all if each.kind in ("step", "request")]
        last = [each for each in failed[-1:] if each.waits == self._waits]
        if not (planned := [each for each in blamed if self._stays(each, is_permanent)] if blamed else last):
            return None
        plan, inner = stream_pb2.ReplayPlan(), inner_steps(steps)
        for failure in planned:
            causes = dict(causes_of(failure.id, steps, inner))
            plan.discard.extend([failure.id, *causes])
            if failure.kind == "request":
                if failure.calls < self._calls:
                    plan.confirmation = (
                        "other calls have followed the failure of a sub-task, and may have undone earlier work, which "
                        "a replay does not repeat"
                    )
            elif failure.is_final and (
                failure.steps < self._steps or failure.outage_ms is not None or any(causes.values())
            ):
                plan.confirmation = (
                    f"other steps have followed the final error of the step {failure.name!r}, and may have undone "
                    "earlier steps, which a replay does not repeat"
                )
            elif failure.steps < self._steps:
                warning = warnings.discarded_error(failure.name)
                plan.warning.kind, plan.warning.message = warning.kind, warning.message
        del plan.discard[MAX_PLANNED_DISCARDS:]
        return plan

    def _stays(self, failure: Failure, is_permanent: bool) -> bool:
        """Whether only a replay discards the error. The calls after a failed request may be its compensation."""
        is_compensated = failure.kind == "request" and is_permanent and failure.calls < self._calls
        return failure.is_final or (is_compensated and not scope_of(failure.id))

    def _blamed(self, error: BaseException) -> list[Failure]:
        """If any run has gone on to another call, that call was made because of the failure, so the failure stays."""
        # The chain omits the cancellation that is the cause of a TimeoutError.
        chain = {id(each) for link in chain_of(error) for each in (link, link.__cause__)}
        blamed = {
            each for each in self.all if id(each.error) in chain or (each.calls == self._calls and not each.was_handled)
        }
        if any(each.outage_ms is not None for each in blamed):
            blamed.update(self._outage_series())
        if any(map(names_budget, chain_of(error))) and classify(error).permanent:
            # Sub-tasks that have failed for the same budget must continue once it is raised.
            blamed.update(each for each in self.all if names_budget(each.error))
        return [each for each in self.all if each in blamed]

    def _outage_series(self) -> Iterator[Failure]:
        """The outages after which all calls, such as retries and fallbacks, have met an outage and left no result."""
        outages = [each for each in self.all if each.outage_ms is not None and not each.is_final]
        numbers = sorted(each.step_number for each in outages if not each.has_inner_records)
        for each in outages:
            if self._calls - each.calls == len(numbers) - bisect.bisect(numbers, each.steps):
                yield each


def names_budget(error: BaseException) -> bool:
    """Only the text of a sub-task's error reaches its parent. The `__str__` of a handler's own error may raise."""
    return any(isinstance(each, str) and "(task.budget)" in each for each in error.args)


def inner_steps(steps: Mapping[str, RecordedStep]) -> dict[str, list[str]]:
    inner: dict[str, list[str]] = {}
    for step_id in steps:
        inner.setdefault(scope_of(step_id), []).append(step_id)
    return inner


def causes_of(
    step_id: str, steps: Mapping[str, RecordedStep], inner: Mapping[str, list[str]]
) -> Iterator[tuple[str, bool]]:
    """The inner steps whose final errors have made a step fail, each with whether other steps have followed it."""
    outer, ids = steps.get(step_id), inner.get(step_id, [])
    message = outer.error.message if outer and outer.error else ""
    finals = {each: error for each in ids if (error := steps[each].error) and error.final}
    named = [each for each, error in finals.items() if error.message in message]
    for each in named or list(finals)[-1:]:
        yield each, each != ids[-1]
        yield from causes_of(each, steps, inner)
