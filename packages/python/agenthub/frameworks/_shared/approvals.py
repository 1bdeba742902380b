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
    # With other answerers, a refused call would be asked about again.
    recorded = answerers_of_refusal(job, question) if call.tool else None
    allowed = answerers_for(job, answerers, call) if recorded is None else recorded or None
    answer = await resolved(
        job.ask(question, answer=object if schema is None else schema, answerers=allowed, with_sender=True)
    )
    approval, sender = approval_of(answer.value), (answer.answered_by, answer.on_behalf_of, answer.at_ms)
    note_decision(
        job, ToolDecision(call.tool, call.tool_call_id, call.arguments, approval.approved, approval.reason, *sender)
    )
    return answer.value


def is_asked(job: Job, tool: str, call_id: str, arguments: object, *, outside: bool = False) -> bool:
    """Whether an earlier run has asked for this approval. With `outside`, the scopes around the running step count too."""
    run = run_of(job)
    journal, scope = run.journal, run.scope()
    if not journal.wait_records.by_id:
        return False
    question = approval_question(tool, call_id, arguments)
    ids = (first_id_of(question, each.id) for each in (scope, *(scope.ancestors if outside else ())))
    return any(each in journal.wait_records.by_id for each in ids)


def answerers_of_refusal(job: Job, question: object) -> list[str] | None:
    """None unless the journal has a refusal that this run has not read yet."""
    run = run_of(job)
    scope, records = run.call_scope(), run.journal.wait_records
    wait_id = first_id_of(question, scope.id)
    if not (wait := records.by_id.get(wait_id)) or not wait.input_numbers:
        return None
    answer = records.taken_input(wait, wait.input_numbers[0])
    is_read = scope.has_calls and wait_id in scope.questions
    if is_read or not is_refusal(json.loads(answer.content.json or "null")):
        return None
    return list(wait.opened.answerers)


def earlier_answerers(job: Job, tool: str, call_id: str, arguments: object) -> list[str] | None:
    """Those of an approval for which `is_asked` is true."""
    run = run_of(job)
    wait_id = first_id_of(approval_question(tool, call_id, arguments), run.call_scope().id)
    wait = run.journal.wait_records.by_id.get(wait_id)
    return (list(wait.opened.answerers) or None) if wait else None


def first_id_of(question: object, scope_id: str) -> str:
    """Empty for a question that can't be asked."""
    with contextlib.suppress(TypeError, ValueError):
        return StepIds(scope_id).ask(Content(encode_content(question, "question")))
    return ""


def is_refusal(answer: object) -> bool:
    """The program's own question may have other answers, such as a text, whose meaning only the program knows."""
    return answer is False or (isinstance(answer, dict) and "approved" in answer and not approval_of(answer))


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
