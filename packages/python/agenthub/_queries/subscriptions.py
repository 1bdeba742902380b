"""Gets the pages of events from the broker: for all readers over one call or, from release 0.3.0, over one call each.

Everything here runs on the loop of the readers.
"""

import asyncio
import contextlib
import itertools
import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

import grpc

from agenthub._base.errors import refused
from agenthub._base.event_loops import OneWakeUp
from agenthub._queries.reader_connection import Call, unavailable
from agenthub.v1.broker_pb2 import (
    ReadEventsRequest,
    ReadEventsResponse,
    ReadEventStreamsRequest,
    ReadEventStreamsResponse,
)

# The broker responds at least every five seconds, so a longer silence means that the connection is dead.
SILENCE_S = 15
# After this long without a request, an empty one keeps proxies from ending the call, in seconds.
KEEP_ALIVE_S = 10
# How many bytes of pages the broker sends to a new reader before it waits for more credit.
CREDIT_BYTES = 64 * 1024
# How a broker of release 0.3.0 refuses the shared call, or a proxy that lists its methods. gRPC reports INTERNAL if the
# refusal arrives during a write.
UNSUPPORTED_CODES = grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.INTERNAL
# How long readers make their own calls after the shared one has exceeded a limit, in seconds.
EXHAUSTED_S = 10

OnPage = Callable[[ReadEventsResponse, int], None]
"""Gets a page and the credit that it has cost."""


class DeclinedError(Exception):
    """The shared call has ended, and readers need calls of their own for this long."""

    def __init__(self, seconds: float) -> None:
        super().__init__(seconds)
        self.seconds = seconds


@dataclass(frozen=True, eq=False)
class Subscription:
    """One reader in one call."""

    call: Call[Any]
    ended: asyncio.Future[None]
    """Raises `grpc.RpcError`, HubError for a refusal, TimeoutError for a silent broker, or DeclinedError."""
    add_credit: Callable[[int], None]
    stop: Callable[[], object]


def subscribe_alone(call: Call[ReadEventsResponse], on_page: OnPage, on_end: Callable[[], None]) -> Subscription:
    """Reads a `ReadEvents` call. While the reader has no credit, HTTP/2 holds the broker back."""
    credit, has_more_credit = CREDIT_BYTES, asyncio.Event()

    def add_credit(size: int) -> None:
        nonlocal credit
        credit += size
        has_more_credit.set()

    async def read() -> None:
        nonlocal credit
        while (page := await call.read()) is not None:
            credit -= (size := page.ByteSize())
            on_page(page, size)
            while credit <= 0:
                has_more_credit.clear()
                await has_more_credit.wait()

    reading = asyncio.create_task(read())
    reading.add_done_callback(lambda _: on_end())
    return Subscription(call, reading, add_credit, reading.cancel)


class SharedCall:
    """One `ReadEventStreams` call. It ends with its last reader, and then calls `on_end`."""

    def __init__(self, call: Call[ReadEventStreamsResponse], on_end: Callable[[], None]) -> None:
        self.call = call
        self.is_open = True
        """Whether the call takes further readers."""
        self._numbers = itertools.count(1)
        self._readers: dict[int, tuple[OnPage, asyncio.Future[None]]] = {}
        # None half-closes the call.
        self._requests: asyncio.Queue[ReadEventStreamsRequest | None] = asyncio.Queue()
        self._last_request_at = 0.0
        self._has_responded = False
        self.running = asyncio.create_task(self._run())
        self.running.add_done_callback(lambda _: on_end())

    def subscribe(self, request: ReadEventsRequest, on_page: OnPage) -> Subscription:
        number, ended = next(self._numbers), asyncio.get_running_loop().create_future()
        self._readers[number] = on_page, ended
        self._send(ReadEventStreamsRequest(reader=number, start=request))
        return Subscription(self.call, ended, partial(self._add_credit, number), partial(self._stop, number))

    def _add_credit(self, number: int, size: int) -> None:
        if number in self._readers:
            self._send(ReadEventStreamsRequest(reader=number, credit=size))

    def _stop(self, number: int) -> None:
        if number in self._readers:
            self._send(ReadEventStreamsRequest(reader=number, stop=True))
            self._end(number, None)

    def _send(self, request: ReadEventStreamsRequest) -> None:
        self._last_request_at = time.monotonic()
        self._requests.put_nowait(request)

    def _end(self, number: int, error: Exception | None) -> None:
        _, ended = self._readers.pop(number)
        if not ended.done():
            ended.set_exception(error) if error else ended.set_result(None)
        if not self._readers:
            self.is_open = False
            self._requests.put_nowait(None)

    async def _run(self) -> None:
        writing = asyncio.create_task(self._write())
        try:
            await self._read()
        except Exception as error:  # noqa: BLE001 - the readers raise it.
            for number in list(self._readers):
                self._end(number, self._failure_of(error))
        finally:
            self.is_open = False
            writing.cancel()
            # The hub has closed the connection.
            for _, ended in self._readers.values():
                ended.cancel()

    def _failure_of(self, error: Exception) -> Exception:
        code = error.code() if isinstance(error, grpc.RpcError) else None
        if code in UNSUPPORTED_CODES and not self._has_responded:
            return DeclinedError(math.inf)
        # One reader may have exceeded a limit, and only a call of its own shows which.
        return DeclinedError(EXHAUSTED_S) if code == grpc.StatusCode.RESOURCE_EXHAUSTED else error

    async def _read(self) -> None:
        while True:
            async with asyncio.timeout(SILENCE_S):
                response = await self.call.read()
            if response is None:
                raise unavailable("the broker has ended the call")
            self._has_responded = True
            self._receive(response)
            if self.is_open and time.monotonic() - self._last_request_at >= KEEP_ALIVE_S:
                self._send(ReadEventStreamsRequest())

    def _receive(self, response: ReadEventStreamsResponse) -> None:
        with OneWakeUp():
            for each in response.pages:
                if reader := self._readers.get(each.reader):
                    reader[0](ReadEventsResponse.FromString(page := each.page), len(page))
        for end in response.ends:
            if end.reader in self._readers:
                self._end(end.reader, refused([end.refusal]) if end.HasField("refusal") else None)

    async def _write(self) -> None:
        # The read reports why the call has ended.
        with contextlib.suppress(grpc.RpcError, asyncio.InvalidStateError):
            while (request := await self._requests.get()) is not None:
                await self.call.stream.write(request)
            await self.call.stream.done_writing()
