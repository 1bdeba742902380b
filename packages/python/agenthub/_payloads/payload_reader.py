"""A payload as a binary file."""

import asyncio
import io
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, Self

from agenthub._payloads.upload import CHUNK_BYTES

# Starts to read a payload. Its argument tells whether the reader has been closed.
OpenChunks = Callable[[Callable[[], bool]], Iterator[bytes]]


class PayloadReader(io.BufferedReader):
    """A binary file that is not seekable. On an event loop, use `async with`, and `async for` or `aread`.

    Reading raises HubError: DATA_LOSS if the payload is damaged, NOT_FOUND if the broker has deleted it, and UNAVAILABLE
    after 30 seconds without a broker. The checksum is verified before the last bytes are returned.
    """

    def __init__(self, open_chunks: OpenChunks) -> None:
        self._closing = threading.Event()
        super().__init__(RawChunks(open_chunks(self._closing.is_set)))

    def close(self) -> None:
        """Ends the download."""
        # First, because closing waits for a read in another thread.
        self._closing.set()
        super().close()

    async def aread(self, size: int = -1) -> bytes:
        """Like `read`, without blocking the event loop. After a cancellation, the reader can only be closed."""
        try:
            return await asyncio.to_thread(self.read, size)
        except asyncio.CancelledError:
            # The thread goes on, and the bytes that it takes would be missing from the next read.
            self._closing.set()
            raise

    def read(self, size: int | None = -1, /) -> bytes:
        """Reads `size` bytes, or fewer at the end. Default: all that remain."""
        if self._closing.is_set():
            raise ValueError("the reader is closed, or a read was cancelled: open the payload again")
        return super().read(size)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yields chunks of at most 256 KiB, whereas `for` yields lines, as for any file."""
        while chunk := await self.aread(CHUNK_BYTES):
            yield chunk

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await asyncio.to_thread(self.close)


class RawChunks(io.RawIOBase):
    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._rest = memoryview(b"")
        self._error: BaseException | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        # A generator that has raised looks as if it had ended.
        if self._error:
            raise self._error
        try:
            self._rest = self._rest or memoryview(next(filter(None, self._chunks), b""))
        except BaseException as error:
            self._error = error
            raise
        size = min(len(buffer), len(self._rest))
        buffer[:size], self._rest = self._rest[:size], self._rest[size:]
        return size

    def close(self) -> None:
        if close := getattr(self._chunks, "close", None):
            close()
        super().close()
