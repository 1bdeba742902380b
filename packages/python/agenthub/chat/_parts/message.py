"""The messages of the AI SDK's `useChat`, and the chunks of its UI message stream. Pure."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, TypeVar

from agenthub.chat._json import get

T = TypeVar("T")

OUTCOMES = "output-available", "output-error", "output-denied"

Chunk = dict[str, Any]
"""An event of the UI message stream."""

Part = dict[str, Any]
"""A part of a message, such as text, reasoning, a tool call or data. Its `type` is text."""

UiMessage = dict[str, Any]
"""A message as `useChat` has it: `id`, `role`, `parts`, and maybe `metadata`."""


class Change(NamedTuple):
    """A part that was replaced or, without `old`, appended."""

    at: int
    old: Part | None
    new: Part
    delta: str
    """What a delta chunk has added to the part's text or raw input; '' for any other change."""


def is_tool(part: Part) -> bool:
    """Whether a part is a tool call."""
    return bool(part["type"] == "dynamic-tool" or part["type"].startswith("tool-"))


def is_block(part: Part) -> bool:
    """Whether a part is text or reasoning, which grows by deltas."""
    return part["type"] in ("text", "reasoning")


def has_outcome(part: Part) -> bool:
    """Whether a tool call has its result, its error or its denial."""
    return part.get("state") in OUTCOMES and part.get("preliminary") is not True


def tool_name_of(part: Part) -> object:
    """The name of the tool that a part calls."""
    return get(part, "toolName") if part["type"] == "dynamic-tool" else part["type"].removeprefix("tool-")


def last_step_of(parts: Sequence[Part]) -> int:
    """The index at which the parts of the last step begin."""
    return last_index(parts, lambda part: part["type"] == "step-start") + 1


def last_index(items: Sequence[T], accepts: Callable[[T], bool]) -> int:
    """The index of the last accepted item, or -1."""
    return next((index for index in reversed(range(len(items))) if accepts(items[index])), -1)
