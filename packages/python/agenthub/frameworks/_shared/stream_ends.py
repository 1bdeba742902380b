"""Watches the Chat Completions streams of OpenAI's client, for what the client or a framework would lose."""

import contextlib
import functools
import re
import sys
from collections.abc import AsyncIterator, Iterator
from contextvars import ContextVar
from typing import Any

from agenthub._workers.current import running_job
from agenthub.frameworks._shared.private_names import unsupported

DONE_LINE = re.compile(rb"[\r\n]data: ?\[DONE\]")


class CallIndexes:
    """Some servers give all parallel tool calls the index 0, or none. A framework would merge those calls."""

    def __init__(self) -> None:
        self._ids: list[str | None] = []
        self._latest: dict[int | None, int] = {}

    def index_of(self, piece: Any) -> int:
        """Some servers repeat the name in each piece of a call, and others give each piece a new id."""
        has_name = piece.function and piece.function.name
        is_new = has_name and (piece.id not in self._ids if piece.id else piece.index is None)
        if is_new or piece.index not in self._latest:
            self._latest[piece.index] = len(self._ids)
            self._ids.append(piece.id)
        return self._latest[piece.index]


class StreamEnd:
    """Watches one stream."""

    def __init__(self, stream: Any) -> None:
        self.is_done = False
        """Whether the line `[DONE]` has arrived. Some servers send no other end."""
        self.refusal = ""
        self._recent, self._calls, response = b"", CallIndexes(), stream.response
        # Newer clients create the iterator at its first use.
        if isinstance(chunks := getattr(stream, "_iterator", None), AsyncIterator):
            vars(stream)["_iterator"] = self._chunks_async(chunks)
        elif chunks:
            vars(stream)["_iterator"] = self._chunks(chunks)
        elif running_job():
            raise unsupported("openai", f"{type(stream).__name__}._iterator")
        response.iter_bytes = functools.partial(self._read, response.iter_bytes)
        response.aiter_bytes = functools.partial(self._read_async, response.aiter_bytes)

    def _chunks(self, chunks: Any) -> Iterator[object]:
        with contextlib.closing(chunks):
            yield from map(self._repaired, chunks)

    async def _chunks_async(self, chunks: Any) -> AsyncIterator[object]:
        async with contextlib.aclosing(chunks):
            async for chunk in chunks:
                yield self._repaired(chunk)

    def _repaired(self, chunk: object) -> object:
        for choice in getattr(chunk, "choices", None) or ():
            if choice.delta and not choice.index:
                self.refusal += choice.delta.refusal or ""
                for piece in choice.delta.tool_calls or ():
                    piece.index = self._calls.index_of(piece)
        return chunk

    def _read(self, read: Any, *args: object, **kwargs: object) -> Iterator[bytes]:
        with contextlib.closing(read(*args, **kwargs)) as parts:
            yield from map(self._scanned, parts)

    async def _read_async(self, read: Any, *args: object, **kwargs: object) -> AsyncIterator[bytes]:
        async with contextlib.aclosing(read(*args, **kwargs)) as parts:
            async for part in parts:
                yield self._scanned(part)

    def _scanned(self, part: bytes) -> bytes:
        self._recent = self._recent[-len(DONE_LINE.pattern) :] + part
        self.is_done |= bool(DONE_LINE.search(self._recent))
        return part


current_ends: ContextVar[list[StreamEnd] | None] = ContextVar("agenthub.current_ends", default=None)


def watch_next_streams() -> list[StreamEnd]:
    """For a framework that hides its stream. The list gets the streams that this context opens until the next call."""
    for name in "Stream", "AsyncStream":
        if kind := getattr(sys.modules.get("openai"), name, None):
            report_instances(kind)
    current_ends.set(ends := list[StreamEnd]())
    return ends


def are_done(ends: list[StreamEnd]) -> bool:
    return bool(ends) and all(each.is_done for each in ends)


@functools.cache
def report_instances(kind: Any) -> None:
    initialize = kind.__init__

    @functools.wraps(initialize)
    def reporting(stream: Any, *args: object, **kwargs: object) -> None:
        initialize(stream, *args, **kwargs)
        if (ends := current_ends.get()) is not None and stream.response.url.path.endswith("/chat/completions"):
            ends.append(StreamEnd(stream))

    kind.__init__ = reporting
