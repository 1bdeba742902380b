"""The answer to an approval, which may have a reason."""

import contextlib
import json
from dataclasses import dataclass
from typing import Any

from agenthub._workers.job import Job
from agenthub.frameworks._approvals import approval_question
from agenthub.frameworks._shared.calling import dispatch, resolved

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


def ask_approval(job: Job, tool: str, key: str, arguments: object) -> Any:
    """Asks whether the tool may run with these JSON arguments. Returns an `Approval`, or a coroutine for one."""

    async def ask() -> Approval:
        return approval_of(await resolved(job.ask(approval_question(tool, key, arguments), answer=APPROVAL_SCHEMA)))

    return dispatch(ask())


def approval_of(answer: object) -> Approval:
    """Only `true` approves. People type JSON as text."""
    if isinstance(answer, str):
        with contextlib.suppress(ValueError):
            answer = json.loads(answer)
    if not isinstance(answer, dict):
        return Approval(answer is True)
    reason = answer.get("reason")
    return Approval(answer.get("approved") is True, reason if isinstance(reason, str) else "")
