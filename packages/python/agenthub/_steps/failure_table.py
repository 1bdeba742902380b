"""Decides which failed calls run again after a scope has ended with an error. Pure.

All SDKs have this table, and test it with test/conformance/sdk/failure-table.json.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

RunsAgain = Literal["never", "retry", "replay"]

NOT_RETRIED = (
    "the task is not retried, because steps or sub-tasks have followed the error, and may have undone earlier work; "
    "set retry on the step that has failed"
)


@dataclass(slots=True)
class FailureFacts:
    """What is known about a recorded error when its scope ends."""

    kind: Literal["step", "final", "subtask", "timeout", "cancellation"]
    """`step` has no retry policy, and `final` has had its last try. `timeout` is that of a question."""
    is_thrown: bool = False
    """The scope's error is this error, contains it, or comes from the same outage or budget."""
    is_handled: bool = False
    """Any call has followed the error, in this run or in an earlier one."""
    has_later_wait: bool = False
    may_be_compensated: bool = False
    """A step or a sub-task has followed the error, and may have undone earlier work."""


@dataclass(frozen=True, slots=True)
class ScopeEnd:
    """How a scope has ended."""

    is_permanent: bool
    can_plan: bool
    """Whether the scope can write a `ReplayPlan`, which a handler can, but not a step."""
    is_over_budget: bool = False
    """Whether its error is the refusal by a budget."""


@dataclass(frozen=True, slots=True)
class FailureDecision:
    """What happens to a failed call."""

    runs_again: RunsAgain
    """`retry`: in the next attempt or try. `replay`: only when the dead letter is replayed."""
    needs_confirmation: bool
    """A replay of the dead letter needs a confirmation."""
    ends_scope: bool
    """The error of the scope is final, because another try or attempt would get this error again."""


def decide_failures(failures: Sequence[FailureFacts], end: ScopeEnd) -> list[FailureDecision]:
    """Returns a decision for each failure. The failures are in the order in which the scope has got them."""
    suspect, decisions = suspect_of(failures, end), []
    for failure in failures:
        wanted: RunsAgain = "replay" if failure is suspect else when_to_run_again(failure, end)
        runs_again: RunsAgain = "never" if wanted == "replay" and not end.can_plan else wanted
        # Example: reserve; charge fails; release. A later run skips `reserve`, so it would charge for a released seat.
        needs_confirmation = failure.may_be_compensated and runs_again != "never" and end.can_plan
        ends_scope = failure.may_be_compensated and failure.kind != "final" and is_cause(failure, end)
        decisions.append(FailureDecision(runs_again, needs_confirmation, ends_scope))
    return decisions


def is_cause(failure: FailureFacts, end: ScopeEnd) -> bool:
    """Whether the failure has ended the scope. A replay asks a question again after its timeout, but a retry does not."""
    return (failure.is_thrown or not failure.is_handled) and (failure.kind != "timeout" or end.is_permanent)


def when_to_run_again(failure: FailureFacts, end: ScopeEnd) -> RunsAgain:
    # Example: the first model fails, and a second one answers. Every run must take that fallback.
    if not is_cause(failure, end):
        return "never"
    return "replay" if failure.kind == "final" or failure.may_be_compensated else "retry"


def suspect_of(failures: Sequence[FailureFacts], end: ScopeEnd) -> FailureFacts | None:
    """Example: charge fails; a step reports that; the handler raises an error of its own. A replay must charge again."""
    errors = [each for each in failures if each.kind != "cancellation"]
    if end.is_over_budget or any(is_cause(each, end) for each in errors):
        return None
    if any(each.kind == "cancellation" and each.is_thrown for each in failures):
        return None
    last = next((each for each in reversed(errors) if each.kind != "timeout"), None)
    return None if last and last.has_later_wait else last
