"""Who may decide on a tool call, and who has decided."""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any

from agenthub._steps.answerers import checked_answerers
from agenthub._workers.current import current_job
from agenthub._workers.job import Job
from agenthub._workers.steps.scope import Scope
from agenthub.frameworks._shared.refusals import refuse, run_of


@dataclass(frozen=True)
class ApprovalRequest:
    """A tool call that needs an approval. Any other `interrupt` of a graph has no `tool`, and its value as `arguments`."""

    tool: str
    tool_call_id: str
    arguments: Any


@dataclass(frozen=True)
class ToolDecision(ApprovalRequest):
    """The decision on a tool call. `answered_by`, `on_behalf_of` and `at_ms` are as in `Answered`."""

    approved: bool
    reason: str
    answered_by: str
    on_behalf_of: str
    at_ms: int

    def __bool__(self) -> bool:
        return self.approved


AnswerersOption = Collection[str] | Callable[[ApprovalRequest], Collection[str]] | None


def answerers_for(job: Job, option: AnswerersOption, call: ApprovalRequest) -> list[str] | None:
    """A function that returns nothing must not open the approval to everyone."""
    try:
        return None if option is None else checked_answerers(option(call) if callable(option) else option)
    except Exception as error:
        raise refuse(job, f"the function `answerers` has failed for the tool {call.tool!r}: {error!r}") from error


def note_decision(job: Job, decision: ToolDecision) -> None:
    decisions_of(job).append((run_of(job).scope(), decision))


def approvals() -> list[ToolDecision]:
    """The decisions on tool calls so far, with who has answered and when. Call it in a handler, a tool or a node.

    Decisions inside a step are listed only inside that step, because later runs skip its function.
    """
    job = current_job()
    visible = run_of(job).scope(), *run_of(job).scope().ancestors
    return [decision for scope, decision in decisions_of(job) if scope in visible]


def decisions_of(job: Job) -> list[tuple[Scope, ToolDecision]]:
    decisions: list[tuple[Scope, ToolDecision]] = vars(run_of(job)).setdefault("tool_decisions", [])
    return decisions
