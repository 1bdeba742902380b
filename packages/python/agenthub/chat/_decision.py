"""The answers to approvals. Pure."""

import json
import re
from typing import Any

from agenthub._tasks.content import Content
from agenthub.chat._request import Decision, decision_of

MAX_NAME_BYTES = 512


def recorded_name(user: str) -> str:
    """A user's id within the limits of `on_behalf_of`."""
    return (
        re.sub(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]", "\ufffd", user).encode()[:MAX_NAME_BYTES].decode(errors="ignore")
    )


def decision_in_answer(answer: Content) -> Decision:
    """The decision in an answer. Any other answer, such as that after a timeout, is a refusal."""
    try:
        value = answer.kind != "bytes" and json.loads(answer.text().strip())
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
