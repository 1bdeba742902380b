"""`Upload`, and how its source is read."""

import asyncio
import inspect
import io
import os
from collections.abc import AsyncIterable, Awaitable, Callable, Generator, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, Protocol

from agenthub._base.event_loops import running_loop
from agenthub._base.exits import contained, uncontained

# The largest chunk that payload.proto allows.
CHUNK_BYTES = 256 * 1024

Bytes = bytes | bytearray | memoryview


class Readable(Protocol):
    def read(self, size: int, /) -> bytes | Awaitable[bytes]: ...


Source = str | os.PathLike[str] | Bytes | Readable | Iterable[bytes] | AsyncIterable[bytes]


class Upload:
    """A payload or result that is sent as a stream, and may be as large as the broker's `limits.payloadBytes`.

    `source` is a path, bytes, a binary file object, or an iterable of bytes. A file object is read from its position,
    and is not closed. An async source is read on the event loop that runs when the Upload is created.

    An Upload of a path or of bytes can be sent any number of times, and any other only once.
    """

    def __init__(self, source: Source, content_type: str = "") -> None:
        if isinstance(source, io.TextIOBase):
            raise TypeError("the file of an Upload must be binary: open it with 'rb'")
        is_source = isinstance(source, (os.PathLike, Iterable, AsyncIterable)) or hasattr(source, "read")
        if not is_source or isinstance(source, Mapping):
            kind = type(source).__name__
            raise TypeError(f"an Upload takes a path, bytes, a binary file or an iterable of bytes, not {kind}")
        if not isinstance(content_type, str):
            raise TypeError(f"content_type must be text, not {content_type!r}")
        self.content_type = content_type
        """The media type of the payload."""
        self._source = source
        self._loop = running_loop()
        self._was_sent = False

    def reader(self) -> "SourceReader":
        """Begins to read the source for one task or result. The hub calls this method."""
        reader = SourceReader(self._source, self._loop, self._was_sent)
        self._was_sent = True
        return reader


class SourceReader:
    """Reads the source of an Upload for one task or result. It blocks, so it must not run on an event loop."""

    def __init__(self, source: Any, loop: asyncio.AbstractEventLoop | None, was_sent: bool) -> None:
        self._source, self._loop = source, loop
        self._start: int | None = None
        self.size: int | None = None
        """The size in bytes, if it is known in advance."""
        self.can_repeat = True
        """Whether `chunks` may be called again."""
        if isinstance(source, (str, os.PathLike)):
            # Pipes and the files of /proc report 0.
            self.size, self.can_repeat = os.path.getsize(source) or None, os.path.isfile(source)
        elif isinstance(source, Bytes):
            self.size = memoryview(source).nbytes
        elif was_sent or is_exhausted(source):
            raise ValueError("the source of this Upload was read already: use a new source, or a path")
        elif isinstance(source, io.IOBase) and source.seekable():
            self._start = source.tell()
        else:
            self.can_repeat = False

    def chunks(self) -> Generator[bytes, None, None]:
        """The bytes from the start, in chunks of at most CHUNK_BYTES."""
        for part in self._parts():
            if not isinstance(part, Bytes):
                raise TypeError(f"the source of an Upload must give bytes, not {type(part).__name__}")
            view = memoryview(part).cast("B")
            for start in range(0, len(view), CHUNK_BYTES):
                yield bytes(view[start : start + CHUNK_BYTES])
            # The source may resize its buffer.
            view.release()

    def _parts(self) -> Iterator[object]:
        source = self._source
        if isinstance(source, (str, os.PathLike)):
            with open(source, "rb") as file:
                yield from self._read(file)
        elif isinstance(source, Bytes):
            yield source
        elif hasattr(source, "read"):
            if self._start is not None:
                source.seek(self._start)
            yield from self._read(source)
        elif isinstance(source, AsyncIterable):
            parts, end = aiter(source), object()
            yield from self._read_until(end, lambda: anext(parts, end))
        else:
            yield from source

    def _read(self, file: Readable) -> Iterator[object]:
        return self._read_until(b"", lambda: file.read(CHUNK_BYTES))

    def _read_until(self, end: object, read: Callable[[], object]) -> Iterator[object]:
        # A loop that shuts down cancels its tasks, and then closes its generators, which looks like the end of the data.
        sentinel = None
        try:
            while True:
                part = read()
                if inspect.isawaitable(part):
                    loop = self._running_loop()
                    sentinel = sentinel or asyncio.run_coroutine_threadsafe(asyncio.Event().wait(), loop)
                    part = uncontained(asyncio.run_coroutine_threadsafe(contained(partial(awaited, part)), loop))
                    if sentinel.cancelled():
                        raise RuntimeError(
                            "the event loop has shut down during an upload: await the call that sends it"
                        )
                if part == end:
                    return
                yield part
        finally:
            if sentinel:
                sentinel.cancel()

    def _running_loop(self) -> asyncio.AbstractEventLoop:
        if not (self._loop and self._loop.is_running()):
            raise RuntimeError("an async source is read on the event loop: create its Upload in a coroutine")
        return self._loop


async def awaited(value: Awaitable[object]) -> object:
    return await value


def is_exhausted(source: object) -> bool:
    """Whether the source is a generator that has ended."""
    return any(getattr(source, frame, True) is None for frame in ("gi_frame", "ag_frame"))
