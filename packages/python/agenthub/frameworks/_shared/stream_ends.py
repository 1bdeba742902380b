"""Sees the line `[DONE]` of a Chat Completions stream. Some servers send no other end, and OpenAI's client drops it."""

import contextlib
import functools
import re
import sys
from collections.abc import AsyncIterator, Iterator
from contextvars import ContextVar
from typing import Any

DONE_LINE = re.compile(rb"[\r\n]data: ?\[DONE\]")


class StreamEnd:
    """Watches the body of one HTTP response."""

    def __init__(self, response: Any) -> None:
        self.is_done, self._recent = False, b""
        response.iter_bytes = functools.partial(self._read, response.iter_bytes)
        response.aiter_bytes = functools.partial(self._read_async, response.aiter_bytes)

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
            ends.append(StreamEnd(stream.response))

    kind.__init__ = reporting
