"""Finds the chunks that turn the parts on a page into other parts. Pure."""

from collections.abc import Sequence
from typing import NamedTuple

from agenthub.chat._json import delta_between, get, is_equal, pick
from agenthub.chat._parts.message import Change, Chunk, Part, is_block, is_tool, last_step_of
from agenthub.chat._parts.tool_parts import can_become, is_same_call, tool_chunks


class Shown(NamedTuple):
    """A part on the page. A text or a reasoning has a `block_id` while deltas can extend it."""

    part: Part
    block_id: str | None = None


class Pairing(NamedTuple):
    """The new parts for those on the page that can't be removed, and the parts that follow."""

    paired: list[Part | None]
    rest: list[Part]


class Page:
    """The parts that a page has of the assistant's message.

    A page can remove only the parts of its last step, so those of earlier steps are paired with equal new ones, in any
    order.
    """

    def __init__(self, parts: Sequence[Part]) -> None:
        self._shown = [Shown(part) for part in parts]
        # Whether the page may have more than the new parts, which then must not replace what it has.
        self._is_ahead = bool(parts)
        # Whether the page has got the last update.
        self._is_current = False
        # The index at which the parts of the page's last step begin.
        self._last_step = last_step_of(parts)

    def rewind(self) -> None:
        """Call when the message starts over, as in a new attempt."""
        self._is_ahead = True

    def update(self, parts: Sequence[Part]) -> list[Chunk]:
        """Updates the page, unless it is still ahead of the parts."""
        pairing = self._pair(parts, is_last=False)
        self._is_current = None not in pairing.paired and not (self._is_ahead and self._is_ahead_of(pairing))
        return self._apply(pairing) if self._is_current else []

    def patch(self, changes: Sequence[Change], max_parts: int) -> list[Chunk] | None:
        """Like `update`, but reads only the changes since the last update. Returns None if they are not enough.

        The message has at most `max_parts` parts.
        """
        if not self._is_current:
            return [] if self._stays_ahead(changes, max_parts) else None
        indexes = [self._index_for(change) for change in changes]
        if -1 in indexes:
            return None
        chunks = []
        for index, (_, _, new, delta) in zip(indexes, changes, strict=True):
            chunks += self._extend(index, new, delta) if delta else self._change(index, new)
        return chunks

    def finish(self, parts: Sequence[Part]) -> list[Chunk] | None:
        """Updates the page for the last time; None if it has text or tool calls that it can't remove."""
        pairing = self._pair(parts, is_last=True)
        stale = (one.part for one, new in zip(self._shown, pairing.paired, strict=False) if new is None)
        return None if any(is_block(part) or is_tool(part) for part in stale) else self._apply(pairing)

    def _stays_ahead(self, changes: Sequence[Change], max_parts: int) -> bool:
        if max_parts < self._last_step:
            return True
        are_shown = (can_change(Shown(one.new, ""), self._shown[one.at].part, is_in_last_step=True) for one in changes)
        return self._is_ahead and max_parts < len(self._shown) and all(are_shown)

    def _index_for(self, change: Change) -> int:
        """Where the page can make a change, or -1. Approvals may have moved the part to a higher index."""
        if change.old is None:
            return len(self._shown)
        for at in range(change.at, len(self._shown)):
            if (one := self._shown[at]).part is not change.old:
                continue
            is_in_last_step = at >= self._last_step
            is_open = one.block_id is not None or (is_in_last_step and one.part.get("state") == "input-streaming")
            is_possible = is_open if change.delta else can_change(one, change.new, is_in_last_step=is_in_last_step)
            return at if is_possible else -1
        return -1

    def _extend(self, index: int, new: Part, delta: str) -> list[Chunk]:
        """Like `_change`, without comparing the texts."""
        block_id = self._shown[index].block_id
        self._shown[index] = Shown(new, block_id)
        if is_tool(new):
            return [{"type": "tool-input-delta", "toolCallId": new["toolCallId"], "inputTextDelta": delta}]
        return [{"type": f"{new['type']}-delta", "id": block_id, "delta": delta}]

    def _pair(self, parts: Sequence[Part], *, is_last: bool) -> Pairing:
        fixed = self._shown[: self._last_step]
        unchanged = 0
        while unchanged < min(len(fixed), len(parts)) and fixed[unchanged].part is parts[unchanged]:
            unchanged += 1
        rest = list(parts[unchanged:])

        def take(one: Shown) -> Part | None:
            index = next((at for at, part in enumerate(rest) if can_change(one, part, is_in_last_step=False)), None)
            if index is None:
                index = next((at for at, part in enumerate(rest) if is_alike(one.part, part, is_last=is_last)), None)
            return None if index is None else rest.pop(index)

        return Pairing([*parts[:unchanged], *map(take, fixed[unchanged:])], rest)

    def _is_ahead_of(self, pairing: Pairing) -> bool:
        rest, last_step = pairing.rest, [one.part for one in self._shown[len(pairing.paired) :]]
        return can_change_all([Shown(part, "") for part in rest], last_step) and not is_equal(rest, last_step)

    def _apply(self, pairing: Pairing) -> list[Chunk]:
        self._is_ahead = False
        chunks, fixed = [], len(pairing.paired)
        for index, new in enumerate(pairing.paired):
            if new is not None:
                chunks += self._change_fixed(index, new)
        if not can_change_all(self._shown[fixed:], pairing.rest):
            chunks.append({"type": "reset-step"})
            self._shown = [Shown(one.part) for one in self._shown[:fixed]]
        for index, new in enumerate(pairing.rest, fixed):
            chunks += self._change(index, new)
        return chunks

    def _change_fixed(self, index: int, new: Part) -> list[Chunk]:
        """Data can be updated by the id that the page has, which an earlier attempt may have chosen."""
        one = self._shown[index]
        if is_data(new) and "id" in one.part and not has_same_id(one.part, new):
            new = new | {"id": one.part["id"]}
        return self._change(index, new) if can_change(one, new, is_in_last_step=False) else []

    def _change(self, index: int, new: Part) -> list[Chunk]:
        old, block_id = self._shown[index] if index < len(self._shown) else (None, self._new_block_id(new, index))
        if old is new:
            return []
        self._shown[index : index + 1] = [Shown(new, block_id if new.get("state") == "streaming" else None)]
        if is_equal(old, new):
            return []
        if is_tool(new):
            return tool_chunks(old, new)
        if is_block(new):
            return block_chunks(old, new, block_id)
        if new["type"] != "step-start":
            return [new]
        self._last_step = index + 1
        return [{"type": "start-step"}]

    def _new_block_id(self, part: Part, index: int) -> str:
        """A page keeps the id of a reasoning."""
        id = part.get("id")
        return id if isinstance(id, str) and all(one.block_id != id for one in self._shown) else f"#{index}"


def can_change_all(last_step: Sequence[Shown], parts: Sequence[Part]) -> bool:
    pairs = zip(last_step, parts, strict=False)
    return len(last_step) <= len(parts) and all(can_change(one, new, is_in_last_step=True) for one, new in pairs)


def can_change(one: Shown, new: Part, *, is_in_last_step: bool) -> bool:
    old = one.part
    if old is new:
        return True
    if old["type"] != new["type"]:
        return False
    if is_equal(old, new):
        return True
    if is_tool(new):
        # For an earlier step, the chunks of a call's input would add a second part.
        return can_become(old, new) and (is_in_last_step or old.get("state") != "input-streaming")
    if not is_block(new):
        return is_data(new) and "id" in old and has_same_id(old, new)
    is_open = one.block_id is not None and old.get("state") == "streaming"
    return is_open and has_same_id(old, new) and delta_between(old.get("text"), new.get("text")) is not None


def is_alike(old: Part, new: Part, *, is_last: bool) -> bool:
    """Whether a part that the page can't change may stand for the other one. Data may differ in each run."""
    if old["type"] != new["type"]:
        return False
    if is_tool(new):
        return is_last and is_same_call(old, new) and has_same_input(old, new)
    return not is_block(new) or old.get("text") == new.get("text")


def has_same_id(old: Part, new: Part) -> bool:
    return is_equal(get(old, "id"), get(new, "id"))


def has_same_input(old: Part, new: Part) -> bool:
    is_stuck = old.get("state") == "input-streaming" and new.get("state") != "input-streaming"
    return not is_stuck and is_equal(get(old, "input"), get(new, "input"))


def is_data(part: Part) -> bool:
    return bool(part["type"].startswith("data-"))


def block_chunks(old: Part | None, new: Part, id: str | None) -> list[Chunk]:
    type = new["type"]
    chunks = [] if old else [{"type": f"{type}-start", "id": id, **pick(new, "providerMetadata")}]
    if delta := delta_between(old["text"] if old else "", new["text"]):
        chunks.append({"type": f"{type}-delta", "id": id, "delta": delta})
    if new.get("state") == "done":
        chunks.append({"type": f"{type}-end", "id": id, **pick(new, "providerMetadata", "citations")})
    return chunks
