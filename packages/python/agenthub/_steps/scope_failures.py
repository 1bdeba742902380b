"""Collects the facts for the failure table while a scope runs. Pure."""

from collections.abc import Callable, Container
from dataclasses import dataclass
from typing import Literal

from agenthub._steps.failure_table import FailureDecision, FailureFacts, ScopeEnd, decide_failures, is_cause
from agenthub._steps.order import Kind
from agenthub._steps.outages import EscapedOutage, Role
from agenthub._steps.warnings import describe_call
from agenthub._tasks.failures import chain_of, classify, is_cancellation, lacks_budget
from agenthub.v1 import stream_pb2


@dataclass(eq=False, slots=True)
class Failure:
    """An error that a scope has got from one of its calls."""

    kind: Literal["step", "subtask", "timeout", "cancellation"]
    id: str
    error: BaseException
    name: str = ""
    """The name in its record."""
    is_final: bool = False
    was_handled: bool = False
    """An earlier run has continued after the error."""
    hides_error: bool = False
    """The cancelled step has failed, but the handler has not got that error."""
    outage_ms: int | None = None
    """See `StepError.outage_ms`."""
    has_retry: bool = False
    """The step or its handler has a retry policy, so the handler may take the error for final."""
    has_inner_records: bool = False
    label: tuple[str, str] | None = None
    """See `Call.label`."""
    is_concurrent: bool = False
    branch: object = None
    """The branch that has got the error, or None if no other branch had a call."""
    at: int = 0
    """The number of later calls of the scope when it has got the error."""
    earlier_rejections: int = 0
    """See `Step.earlier_rejections`."""

    def describe(self) -> str:
        return describe_call(*self.label or ("step", self.name))

    def discard(self) -> stream_pb2.Step:
        """The event that makes a later run repeat the call. Readers skip it if they have not seen a failure."""
        is_hidden = self.kind in ("subtask", "cancellation") and not self.hides_error
        return stream_pb2.Step(
            id=self.id,
            name=self.name,
            state=stream_pb2.STEP_STATE_DISCARDED,
            subtask=is_hidden,
            earlier_rejections=self.earlier_rejections,
        )


@dataclass(frozen=True, slots=True)
class LaterCall:
    """A call that has followed the first failure of its scope."""

    kind: Kind
    id: str
    branch: object = None
    """None for code that may have got the error of any branch."""
    role: Role = "handler"
    handles: BaseException | None = None
    """The error in whose `except` or `finally` it was made."""


@dataclass(frozen=True, slots=True)
class Continuation:
    """How an earlier run has continued after a result that an adapter now rejects.

    If that run has rejected the result too, and has handled the error, this run makes one of the same calls.
    """

    calls: Container[str]
    known: Container[str]
    """All calls of the journal."""
    on_change: Callable[[], bool]
    """Called if the scope makes a new call instead, or fails. Returns whether the task is held."""


class Work:
    """Some of the later steps and sub-tasks."""

    def __init__(self, calls: list[LaterCall], without: set[str]) -> None:
        self.last = 0
        """The number of the last one, from 1."""
        self._by_branch: dict[object, int] = {}
        self._by_error: dict[int, int] = {}
        for number, call in enumerate(calls, 1):
            if call.kind != "wait" and call.id not in without:
                # A task group cancels a branch because of the error of another one.
                is_cancelled = call.handles is not None and is_cancellation(call.handles)
                self.last = self._by_branch[None if is_cancelled else call.branch] = number
                if call.handles is not None:
                    self._by_error.update((id(each), number) for each in chain_of(call.handles))

    def follows(self, failure: Failure) -> bool:
        """Whether any of it may depend on the error, as opposed to the work of other branches."""
        own = self.last if failure.branch is None else self._by_branch.get(failure.branch, 0)
        return max(own, self._by_branch.get(None, 0), self._by_error.get(id(failure.error), 0)) > failure.at


Facts = dict[Failure, FailureFacts]
Decisions = dict[Failure, FailureDecision]


class ScopeFailures:
    """The failures of one scope, in order, and the calls that have followed them."""

    def __init__(self) -> None:
        self.all: list[Failure] = []
        self._later: list[LaterCall] = []
        self._last_wait = 0
        self.continuation: Continuation | None = None

    def add(self, failure: Failure, branch: object = None) -> None:
        failure.at, failure.branch = len(self._later), branch
        self.all.append(failure)

    def called(self, call: LaterCall) -> None:
        self._later.append(call)
        if call.kind == "wait":
            self._last_wait = len(self._later)
        if self.continuation and call.id in self.continuation.calls:
            self.continuation = None
        elif self.continuation and call.kind in ("step", "wait") and call.id not in self.continuation.known:
            self._report_change()

    def decide(self, error: BaseException, *, can_plan: bool) -> tuple[Decisions, EscapedOutage | None]:
        """`error` has ended the scope. Also returns the outage that has led to it, if any."""
        if self._report_change():
            return {}, None
        classified = classify(error)
        end = ScopeEnd(classified.permanent, can_plan, classified.permanent and any(map(lacks_budget, chain_of(error))))
        facts = self._facts(error, end)
        self._add_outage_series(facts, end)
        self._add_compensations(facts, end, error)
        self._add_caused_cancellations(facts, end)
        outage = None if classified.retry_later_ms else self._add_escaped_outage(facts, end)
        return dict(zip(facts, decide_failures(list(facts.values()), end), strict=True)), outage

    def _report_change(self) -> bool:
        continuation, self.continuation = self.continuation, None
        return continuation is not None and continuation.on_change()

    def _facts(self, error: BaseException, end: ScopeEnd) -> Facts:
        # The chain omits the cancellation that is the cause of a TimeoutError.
        chain = {id(each) for link in chain_of(error) for each in (link, link.__cause__)}
        # Sub-tasks that have failed for the same budget must continue once it is raised.
        return {
            each: FailureFacts(
                "final" if each.is_final else each.kind,
                is_thrown=id(each.error) in chain or (end.is_over_budget and lacks_budget(each.error)),
                is_handled=each.was_handled or each.at < len(self._later),
                has_later_wait=self._last_wait > each.at,
            )
            for each in self.all
        }

    def _add_outage_series(self, facts: Facts, end: ScopeEnd) -> None:
        """The outages after which all calls, such as retries and fallbacks, have met an outage and left no result."""
        if not any(each.outage_ms is not None and is_cause(facts[each], end) for each in facts):
            return
        outages = [each for each in facts if each.outage_ms is not None and not each.is_final]
        without_result, start = {each.id for each in outages if not each.has_inner_records}, len(self._later)
        while start and self._later[start - 1].id in without_result:
            start -= 1
        for each in outages:
            facts[each].is_thrown |= each.at >= start

    def _add_compensations(self, facts: Facts, end: ScopeEnd, error: BaseException) -> None:
        # Example: a fallback fails too. Python chains the two errors, so both steps run again, and nothing was undone.
        repeated = {
            each.id
            for each in facts
            if each.name and each.kind != "subtask" and not each.is_final and is_cause(facts[each], end)
        }
        work = Work(self._later, set())
        lasting = Work(self._later, repeated)
        own = Work(self._later, repeated | {call.id for call in self._later if call.role != "handler"})
        # The last call of a model that a tool has followed. The model may have chosen that tool because of an error.
        last_model = deciding_model = 0
        for number, call in enumerate(self._later, 1):
            last_model = number if call.role == "model" else last_model
            deciding_model = last_model if call.role == "framework" and call.id not in repeated else deciding_model
        for each, fact in facts.items():
            # Example: a step loses a race during its wait, and cleans up. No later run starts that step.
            if each.kind == "cancellation" and not each.name and is_cancellation(error):
                continue
            if fact.kind == "final" or not fact.is_thrown:
                counts_all = fact.kind in ("final", "subtask")
                fact.may_be_compensated = work.last > each.at if counts_all else lasting.follows(each)
                continue
            has_tool = deciding_model > each.at and not (each.is_concurrent or end.is_over_budget)
            # Any branch can await a request.
            fact.may_be_compensated = has_tool or (own.last > each.at if fact.kind == "subtask" else own.follows(each))

    def _add_caused_cancellations(self, facts: Facts, end: ScopeEnd) -> None:
        """Example: a task group. The discard of an error includes later cancellations, but not the errors they hide."""
        has_cause = False
        for each, fact in facts.items():
            if has_cause and each.kind == "cancellation":
                facts[each] = FailureFacts("cancellation", is_handled=not each.hides_error)
            has_cause = has_cause or is_cause(fact, end)

    def _add_escaped_outage(self, facts: Facts, end: ScopeEnd) -> EscapedOutage | None:
        """An outage is final if the handler relies on `retry`, and its own work has followed the error."""
        outages = [each for each in facts if each.outage_ms is not None]
        if not (escaped := [each for each in outages if is_cause(facts[each], end)]):
            return None
        without_result = {each.id for each in outages if not each.has_inner_records}
        own = Work(self._later, without_result | {call.id for call in self._later if call.role != "handler"})
        final = [each for each in escaped if each.is_final or (each.has_retry and own.follows(each))]
        for each in final if end.can_plan else ():
            facts[each].kind, facts[each].may_be_compensated = "final", True
        return EscapedOutage(max(each.outage_ms or 0 for each in escaped), bool(final))
