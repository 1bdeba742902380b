"""The questions and answers of approvals. Pure."""

import re
from dataclasses import dataclass
from typing import Any, TypedDict

from agenthub._payloads.values import well_formed
from agenthub._tasks.content import Content
from agenthub.chat._json import Fields, parse, parse_exact

MAX_NAME_BYTES = 512


@dataclass(frozen=True)
class ToolCall:
    """The question with which a handler asks whether it may call a tool."""

    tool: str
    key: str
    """The key of the tool's step."""
    input: object


class DecisionWithReason(TypedDict):
    approved: bool
    reason: str


Decision = bool | DecisionWithReason
"""Whether a tool call is approved. It is an object only if there is a reason."""


def tool_call_in(question: Content) -> ToolCall | None:
    """The tool call that a question wants approved; None for any other question."""
    if question.kind != "json":
        return None
    try:
        value = parse_exact(question.text())
    except (RecursionError, ValueError):
        return None
    match value:
        case {"type": "tool-approval", "tool": str(tool), "toolCallId": str(key), **others}:
            return ToolCall(tool, key, others.get("arguments", {}))
    return None


def decision_of(approved: bool, reason: object) -> Decision:
    """An empty reason counts as none."""
    if isinstance(reason, str) and reason:
        return DecisionWithReason(approved=approved, reason=well_formed(reason))
    return approved


def fields_of(decision: Decision) -> Fields:
    """A decision as the fields of a part's approval."""
    return {"approved": decision} if isinstance(decision, bool) else dict(decision)


def recorded_name(user: str) -> str:
    """A user's id within the limits of `on_behalf_of`."""
    return (
        re.sub(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]", "\ufffd", user).encode()[:MAX_NAME_BYTES].decode(errors="ignore")
    )


def decision_in(answer: Content) -> Decision:
    """The decision in an answer. Any other answer, such as that after a timeout, is a refusal."""
    try:
        value = answer.kind != "bytes" and parse(answer.text().strip())
    except (RecursionError, ValueError):
        return False
    return decision_of(value.get("approved") is True, value.get("reason")) if isinstance(value, dict) else value is True


def answer_for(decision: Decision, schema: dict[str, Any] | None) -> Decision:
    """Omits the reason unless the schema has one: a handler that expects a bool would take any object for a yes."""
    if isinstance(decision, bool) or has_reason(schema):
        return decision
    match schema:
        case {"anyOf": list(options)} if any(map(has_reason, options)):
            return decision
    return decision["approved"]


def has_reason(schema: object) -> bool:
    match schema:
        case {"properties": {"approved": _, "reason": _}}:
            return True
    return False
