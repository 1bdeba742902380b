"""The parts of an assistant's message, and the chunks of the UI message stream that describe them. Pure."""

import json
from dataclasses import dataclass
from typing import Any, Literal

from agenthub._tasks.content import Content

MAX_SAFE_INTEGER = 2**53 - 1

Chunk = dict[str, Any]
"""An event of the AI SDK's UI message stream."""


@dataclass(eq=False)
class TextPart:
    """The text of one outermost step, or consecutive text outside steps."""

    id: str
    step: str
    """'' outside steps."""
    deltas: list[str]
    is_final: bool = False
    """Whether a question follows, so that no attempt can discard the text."""

    def chunks(self) -> list[Chunk]:
        """The chunks that create the part in its current state."""
        start = {"type": "text-start", "id": self.id}
        delta = {"type": "text-delta", "id": self.id, "delta": "".join(self.deltas)}
        return [start, delta, {"type": "text-end", "id": self.id}] if self.is_final else [start, delta]


@dataclass(frozen=True)
class ToolCall:
    """The question with which a handler asks whether it may call a tool."""

    tool: str
    key: str
    """The key of the tool's step."""
    input: object


@dataclass(eq=False)
class ToolPart:
    """A tool call that needs an approval."""

    id: str
    """Also the id of the tool call, because the ids of models are not unique among a task and its sub-tasks."""
    call: ToolCall
    is_of_subtask: bool
    state: Literal["requested", "approved", "denied", "succeeded", "failed"] = "requested"
    reason: str = ""
    """The reason that came with the decision."""

    def chunks(self) -> list[Chunk]:
        """The chunks that create the part in its current state."""
        call = {"toolCallId": self.id, "toolName": self.call.tool, "input": self.call.input, "providerExecuted": True}
        return [
            {"type": "tool-input-available", **call},
            {"type": "tool-approval-request", "toolCallId": self.id, "approvalId": self.id},
            *self.decision_chunks(),
            *self.outcome_chunks(),
        ]

    def decision_chunks(self) -> list[Chunk]:
        """The user's decision, if there is one."""
        if self.state == "requested":
            return []
        reason = {"reason": self.reason} if self.reason else {}
        return [{"type": "tool-approval-response", "approvalId": self.id, "approved": self.state != "denied", **reason}]

    def outcome_chunks(self) -> list[Chunk]:
        """How the call has ended, if it has. The browser gets neither the tool's result nor its error."""
        match self.state:
            case "denied":
                return [{"type": "tool-output-denied", "toolCallId": self.id}]
            case "succeeded":
                return [{"type": "tool-output-available", "toolCallId": self.id, "output": None}]
            case "failed":
                error_text = "The tool call has failed, or its outcome is unknown."
                return [{"type": "tool-output-error", "toolCallId": self.id, "errorText": error_text}]
        return []


def tool_call_in(question: Content) -> ToolCall | None:
    """The tool call that a question wants approved; None for any other question."""
    if question.kind != "json":
        return None
    try:
        value = json.loads(question.payload, parse_int=exact_integer, parse_float=exact_float)
    except (RecursionError, ValueError):
        return None
    match value:
        case {"type": "tool-approval", "tool": str(tool), "toolCallId": str(key), **others}:
            return ToolCall(tool, key, others.get("arguments", {}))
    return None


def exact_float(text: str) -> float | str:
    """A fraction that a browser would round becomes a string."""
    return number if significant_digits(repr(number := float(text))) == significant_digits(text) else text


def significant_digits(number: str) -> str:
    return number.lower().partition("e")[0].replace(".", "").strip("-0")


def exact_integer(digits: str) -> int | str:
    """An integer that a browser would round becomes a string."""
    return number if abs(number := int(digits)) <= MAX_SAFE_INTEGER else digits


def server_sent_event(chunk: Chunk) -> bytes:
    """A chunk as a server-sent event."""
    return f"data: {json.dumps(chunk, separators=(',', ':'), allow_nan=False)}\n\n".encode()
