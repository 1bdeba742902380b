"""Builds the chunks of the AI SDK's UI message stream, in the form that a task stores. Pure."""

import json
from collections.abc import Iterable
from typing import Any, Literal

from agenthub._payloads.paths import Unencodable
from agenthub._payloads.values import to_json

Part = dict[str, Any]
# Text stays a plain chunk, so that every reader gets it.
Chunk = str | Part
BlockKind = Literal["text", "reasoning"]

START_STEP: Part = {"type": "start-step"}
# The text of an error is for the model. It may have a URL with an API key.
TOOL_FAILED = "The tool call has failed."
FINISH_REASONS = {
    **dict.fromkeys(("stop", "end_turn", "stop_sequence", "completed"), "stop"),
    **dict.fromkeys(("length", "max_tokens", "max_output_tokens"), "length"),
    **dict.fromkeys(("content_filter", "refusal", "safety"), "content-filter"),
    **dict.fromkeys(("tool_call", "tool_calls", "tool_use"), "tool-calls"),
    "error": "error",
}


class Blocks:
    """Puts deltas into blocks. At most one is open, because a plain chunk continues the block that was begun last."""

    def __init__(self, prefix: str) -> None:
        self._prefix, self._count = prefix, 0
        self._kind: BlockKind | None = None

    def text(self, delta: str) -> list[Chunk]:
        return [*self.open("text"), delta] if delta else []

    def reasoning(self, delta: str) -> list[Chunk]:
        return [*self.open("reasoning"), {"type": "reasoning-delta", "id": self._id, "delta": delta}] if delta else []

    def open(self, kind: BlockKind) -> list[Chunk]:
        if kind == self._kind:
            return []
        ended = self.close()
        self._kind, self._count = kind, self._count + 1
        return [*ended, {"type": f"{kind}-start", "id": self._id}]

    def close(self, only: BlockKind | None = None, metadata: object = None) -> list[Chunk]:
        if not (kind := self._kind) or only not in (None, kind):
            return []
        self._kind = None
        return [{"type": f"{kind}-end", "id": self._id} | ({"providerMetadata": metadata} if metadata else {})]

    @property
    def _id(self) -> str:
        return f"{self._prefix}-{self._count}"


def finish(reason: str | None, *, has_calls: bool = False) -> Part:
    """Some APIs report a plain stop for a response with tool calls."""
    known = FINISH_REASONS.get((reason or "stop").lower(), "other")
    return {"type": "finish", "finishReason": "tool-calls" if has_calls and known == "stop" else known}


def tool_input(call_id: str, name: str, arguments: object, *, by_provider: bool = False) -> Part:
    part = {"type": "tool-input-available", "toolCallId": call_id, "toolName": name, "input": json_value(arguments)}
    return part | ({"providerExecuted": True} if by_provider else {})


def tool_output(call_id: str, output: object, *, is_error: bool = False, by_provider: bool = False) -> Part:
    if is_error:
        part = {"type": "tool-output-error", "errorText": TOOL_FAILED}
    else:
        part = {"type": "tool-output-available", "output": json_value(output)}
    return part | {"toolCallId": call_id} | ({"providerExecuted": True} if by_provider else {})


def tool_denial(call_id: str) -> Part:
    return {"type": "tool-output-denied", "toolCallId": call_id}


def approval_mark(call_id: str, key: str) -> Part:
    """Tells readers to which call the next question belongs. `key` is the `toolCallId` of that question."""
    return {"type": "tool-approval-question", "toolCallId": call_id, "key": key}


def sources(links: Iterable[tuple[str, str | None]]) -> list[Part]:
    """One part for each URL. A link is a URL and its title."""
    return [
        {"type": "source-url", "sourceId": url, "url": url} | ({"title": title} if title else {})
        for url, title in dict(links).items()
    ]


def file(media_type: str, *, url: str | None = None, base64: str | None = None) -> Part:
    return {"type": "file", "mediaType": media_type, "url": url or f"data:{media_type};base64,{base64}"}


def json_value(value: object) -> Any:
    """A value that is no data becomes its text, as it does for the model."""
    try:
        return to_json(value, set())
    except (RecursionError, Unencodable, ValueError):
        return str(value)


def parsed(text: object) -> Any:
    """The value of a JSON text, such as the arguments of a call. Anything else stays as it is."""
    try:
        return json.loads(text, parse_constant=str) if isinstance(text, str) else text
    except ValueError:
        return text
