"""Builds the assistant's message from a task's output, as `useChat` builds it from the same chunks. Pure."""

import copy
import re
from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Any

from agenthub._tasks.content import Content
from agenthub.chat._json import (
    ABSENT,
    Fields,
    as_string,
    defined,
    get,
    is_equal,
    is_truthy,
    joined,
    key_of,
    parse,
    parse_exact,
    pick,
)
from agenthub.chat._parts.message import Change, Chunk, Part, UiMessage, last_index, last_step_of
from agenthub.chat._parts.output import PIECE, QUESTION_LINK
from agenthub.chat._parts.tool_parts import is_same_call, is_tool_input, with_tool_chunk

BLOCK_CHUNK = re.compile(r"(text|reasoning)-(start|delta|end)")
WHOLE_PARTS = {
    "file": ("mediaType", "url"),
    "reasoning-file": ("mediaType", "url"),
    "source-url": ("sourceId", "url", "title"),
    "source-document": ("sourceId", "mediaType", "title", "filename"),
    "custom": ("kind",),
    "steering-message": ("id", "parts"),
}


@dataclass(frozen=True)
class Block:
    """A text or a reasoning that has not ended. Text outside a block has no id."""

    type: str
    id: str | None
    step: str
    index: int


@dataclass
class Draft:
    """The message so far. A part is replaced, and never changed."""

    parts: list[Part]
    metadata: Any
    last_step: int
    """The index at which the parts of the last step begin."""
    call_ids: set[Hashable]
    """The keys of the ids of all tool calls so far, so that a new call needs no search."""
    changes: dict[int, Change] | None = None
    """Collects the changes of parts, by index. Becomes None when parts are removed."""
    marks: dict[str, Chunk] = field(default_factory=dict)
    """The first `start`, and the last `finish`, `abort` and `error`."""
    has_text: bool = False
    """Whether there is text since the last question."""
    blocks: list[Block] = field(default_factory=list)
    plain_texts: dict[str, Block] = field(default_factory=dict)
    """The text outside blocks, by outermost step."""
    browser_calls: set[Hashable] = field(default_factory=set)
    """The keys of the ids of the tool calls that the browser runs."""
    links: dict[Hashable, Chunk] = field(default_factory=dict)
    """By the key of the `toolCallId` of a question."""
    pieces: dict[str, list[str]] = field(default_factory=dict)
    """By step: the beginning of a large chunk."""
    dedupe_keys: set[Hashable] = field(default_factory=set)

    def copy(self) -> "Draft":
        """A draft that later changes of this one don't affect."""
        other = Draft(**{name: copy.copy(value) for name, value in vars(self).items()})
        other.metadata, other.pieces = self.metadata, {step: list(texts) for step, texts in self.pieces.items()}
        return other


def new_draft(base: UiMessage | None = None) -> Draft:
    """`base` is the message that the task continues."""
    parts = list(base["parts"]) if base else []
    return Draft(parts, get(base, "metadata"), last_step_of(parts), {key_of(get(one, "toolCallId")) for one in parts})


def add_output(draft: Draft, content: Content, step: str) -> Chunk | None:
    """Applies a chunk of the task's output. Returns transient data, which is no part of the message."""
    if content.kind == "text":
        add_text(draft, content.text(), step)
    chunk = chunk_in(draft, content.text(), step) if content.kind == "json" else None
    if chunk is None or is_duplicate(draft, chunk):
        return None
    if chunk["type"].startswith("data-") and is_truthy(chunk.get("transient")):
        return pick(chunk, "type", "id", "data", "transient")
    add_chunk(draft, chunk, step)
    return None


def add_text(draft: Draft, text: str, step: str) -> None:
    """Plain text continues the latest block of its step. Without one, each outermost step has its own part."""
    if not text:
        return
    outermost = step.partition("/")[0]
    begun = (one for one in reversed(draft.blocks) if one.type == "text" and one.step == step)
    block = next(begun, None) or draft.plain_texts.get(outermost) or open_block(draft, "text", None, outermost)
    extend(draft, block, text, {})


def end_plain_texts(draft: Draft) -> None:
    """Ends the text outside blocks."""
    for block in list(draft.plain_texts.values()):
        end_block(draft, block)


def chunk_in(draft: Draft, json: str, step: str) -> Chunk | None:
    chunk = parse_chunk(json)
    if chunk is None or chunk["type"] != PIECE:
        return chunk
    draft.pieces.setdefault(step, []).append(as_string(get(chunk, "text")))
    return parse_chunk("".join(draft.pieces.pop(step))) if chunk.get("last") is True else None


def parse_chunk(json: str) -> Chunk | None:
    """Raises RecursionError for a chunk that is nested too deeply, because the message would be wrong without it."""
    try:
        value = parse(json)
    except ValueError:
        return None
    if not isinstance(get(value, "type"), str):
        return None
    # The user may have to approve this input.
    chunk: Chunk = parse_exact(json) if value["type"] == "tool-input-available" else value
    return chunk


def is_duplicate(draft: Draft, chunk: Chunk) -> bool:
    if not isinstance(chunk.get("dedupeKeys"), list):
        return False
    keys = set(map(key_of, chunk["dedupeKeys"]))
    is_seen = not draft.dedupe_keys.isdisjoint(keys)
    draft.dedupe_keys |= keys
    return is_seen


def add_chunk(draft: Draft, chunk: Chunk, step: str) -> None:
    type = chunk["type"]
    if BLOCK_CHUNK.fullmatch(type):
        add_to_block(draft, chunk, step)
    elif type == QUESTION_LINK:
        draft.links[key_of(chunk.get("key"))] = chunk
    elif type.startswith("tool-"):
        add_to_tool(draft, chunk)
    elif type.startswith("data-"):
        add_data(draft, chunk)
    elif type in WHOLE_PARTS:
        append(draft, pick(chunk, "type", *WHOLE_PARTS[type], "providerMetadata"))
    elif type == "start-step":
        append(draft, {"type": "step-start"})
    elif type == "reset-step":
        reset_step(draft)
    elif type == "start":
        draft.marks.setdefault(type, chunk)
    elif type in ("finish", "abort", "error"):
        draft.marks[type] = chunk
    if type in ("start", "finish", "message-metadata") and chunk.get("messageMetadata") is not None:
        draft.metadata = merged(draft.metadata, chunk["messageMetadata"])


def add_to_block(draft: Draft, chunk: Chunk, step: str) -> None:
    type, event = chunk["type"].split("-")
    id = as_string(get(chunk, "id"))
    # Concurrent calls of a model may use the same id.
    named = [one for one in draft.blocks if one.type == type and one.id == id]
    if event == "start":
        block = open_block(draft, type, id, step)
    elif named:
        block = next((one for one in reversed(named) if one.step == step), named[-1])
    else:
        return
    delta = chunk["delta"] if isinstance(chunk.get("delta"), str) else ""
    extend(draft, block, delta, pick(chunk, "providerMetadata", "citations"))
    if event == "end":
        end_block(draft, block)


def open_block(draft: Draft, type: str, id: str | None, step: str) -> Block:
    append(
        draft, defined({"type": type, "id": id if type == "reasoning" else ABSENT, "text": "", "state": "streaming"})
    )
    block = Block(type, id, step, len(draft.parts) - 1)
    if id is None:
        draft.plain_texts[step] = block
    else:
        draft.blocks.append(block)
    return block


def extend(draft: Draft, block: Block, delta: str, fields: Fields) -> None:
    part = draft.parts[block.index]
    put(draft, block.index, part | fields | {"text": joined(part["text"], delta)}, delta)
    draft.has_text |= block.type == "text" and delta != ""


def end_block(draft: Draft, block: Block) -> None:
    put(draft, block.index, draft.parts[block.index] | {"state": "done"})
    if block.id is None:
        del draft.plain_texts[block.step]
    else:
        draft.blocks.remove(block)


def add_to_tool(draft: Draft, chunk: Chunk) -> None:
    parts, type = draft.parts, chunk["type"]
    index = index_of_call(draft, chunk)
    delta = as_string(get(chunk, "inputTextDelta")) if type == "tool-input-delta" else ""
    # A call that the page may already have must not be given to it again.
    is_known = index >= draft.last_step and parts[index].get("state") == "input-available"
    if chunk.get("inBrowser") is True and not is_known:
        draft.browser_calls.add(key_of(get(chunk, "toolCallId")))
    elif type == "tool-input-available" and not is_known:
        draft.browser_calls.discard(key_of(get(chunk, "toolCallId")))
    # Some providers repeat their ids in each step.
    if is_tool_input(chunk) and index < draft.last_step:
        append(draft, with_tool_chunk(None, chunk))
    elif index >= 0:
        put(draft, index, with_tool_chunk(parts[index], chunk), delta)


def index_of_call(draft: Draft, chunk: Chunk) -> int:
    if chunk["type"] == "tool-approval-response":
        id = get(chunk, "approvalId")
        return last_index(draft.parts, lambda part: id is not ABSENT and is_equal(get(part.get("approval"), "id"), id))
    if "toolCallId" not in chunk or key_of(chunk["toolCallId"]) not in draft.call_ids:
        return -1
    return last_index(draft.parts, lambda part: is_same_call(part, chunk))


def add_data(draft: Draft, chunk: Chunk) -> None:
    for index, part in enumerate(draft.parts if "id" in chunk else ()):
        if part["type"] == chunk["type"] and is_equal(get(part, "id"), chunk["id"]):
            put(draft, index, defined(part | {"data": get(chunk, "data")}))
            return
    append(draft, pick(chunk, "type", "id", "data", "transient"))


def append(draft: Draft, part: Part) -> None:
    if plain := draft.plain_texts.get(""):
        end_block(draft, plain)
    put(draft, len(draft.parts), part)
    draft.call_ids.add(key_of(get(part, "toolCallId")))
    if part["type"] == "step-start":
        draft.last_step = len(draft.parts)


def put(draft: Draft, index: int, new: Part, delta: str = "") -> None:
    if draft.changes is not None:
        earlier, old = draft.changes.get(index), draft.parts[index] if index < len(draft.parts) else None
        draft.changes[index] = Change(index, earlier.old, new, "") if earlier else Change(index, old, new, delta)
    draft.parts[index : index + 1] = [new]


def reset_step(draft: Draft) -> None:
    del draft.parts[draft.last_step :]
    draft.blocks, draft.plain_texts, draft.changes = [], {}, None


def merged(base: object, change: object) -> object:
    if not isinstance(base, dict) or not isinstance(change, dict):
        return change
    return base | {name: merged(base.get(name), value) for name, value in change.items()}
