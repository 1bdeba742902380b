"""The question with which every adapter asks for the approval of a tool call."""

import contextlib
import json
from dataclasses import dataclass
from typing import Any

from agenthub._steps.ids import StepIds
from agenthub._tasks.content import Content, encode_content
from agenthub._workers.job import Job
from agenthub.frameworks._shared.approvers import (
    AnswerersOption,
    ApprovalRequest,
    ToolDecision,
    answerers_for,
    note_decision,
)
from agenthub.frameworks._shared.calling import dispatch, resolved
from agenthub.frameworks._shared.refusals import run_of

# The key with which the value of an `interrupt` passes the answerers of an approval to `run_turn`.
ANSWERERS_KEY = "agenthub_answerers"

# Not `anyOf`, which the console of release 0.3.0 can't show as a form.
APPROVAL_SCHEMA: dict[str, Any] = {
    "type": ["boolean", "object"],
    "properties": {"approved": {"type": "boolean"}, "reason": {"type": "string"}},
    "required": ["approved"],
    "additionalProperties": False,
}


@dataclass(frozen=True)
class Approval:
    approved: bool
    reason: str = ""

    def __bool__(self) -> bool:
        return self.approved


def ask_approval(job: Job, tool: str, key: str, arguments: object, answerers: AnswerersOption = None) -> Any:
    """Asks whether the tool may run with these JSON arguments. Returns an `Approval`, or a coroutine for one."""

    async def ask() -> Approval:
        call, question = ApprovalRequest(tool, key, arguments), approval_question(tool, key, arguments)
        return approval_of(await ask_about(job, call, question, APPROVAL_SCHEMA, answerers))

    return dispatch(ask())


async def ask_about(
    job: Job, call: ApprovalRequest, question: object, schema: object, answerers: AnswerersOption
) -> object:
    """Returns the answer, and keeps the decision for `approvals`."""
    allowed = answerers_for(job, answerers, call)
    answer = await resolved(job.ask(question, answer=schema, answerers=allowed, with_sender=True))
    verdict, sender = approval_of(answer.value), (answer.answered_by, answer.on_behalf_of, answer.at_ms)
    note_decision(
        job, ToolDecision(call.tool, call.tool_call_id, call.arguments, verdict.approved, verdict.reason, *sender)
    )
    return answer.value


def is_answered(job: Job, tool: str, call_id: str, arguments: object) -> bool:
    """Whether an earlier run has got an answer to this approval. Reads only the loaded journal."""
    run = run_of(job)
    if not run.journal.waits and not run.journal.wait_records.by_id:
        return False
    try:
        question = encode_content(approval_question(tool, call_id, arguments), "question")
    except TypeError:
        return False
    # `run_turn` asks outside the step of the node.
    scopes = run.scope(), *run.scope().ancestors
    return any(run.journal.has_ended(StepIds(scope.id).ask(Content(question))) for scope in scopes)


def approval_question(tool: str, call_id: str, arguments: object) -> dict[str, object]:
    return {"type": "tool-approval", "tool": tool, "toolCallId": call_id, "arguments": arguments}


def approval_of(answer: object) -> Approval:
    """Only `true` approves. People type JSON as text."""
    if isinstance(answer, str):
        with contextlib.suppress(ValueError):
            answer = json.loads(answer)
    if not isinstance(answer, dict):
        return Approval(answer is True)
    reason = answer.get("reason")
    return Approval(answer.get("approved") is True, reason if isinstance(reason, str) else "")
