"""Gets the pages of events from the broker, for all readers over one call.

Everything here runs on the loop of the readers.
"""

import asyncio
import contextlib
import itertools
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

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

OnPage = Callable[[ReadEventsResponse, int], None]
"""Gets a page and the credit that it has cost."""


@dataclass(frozen=True, eq=False)
class Subscription:
    """One reader in one call."""

    call: Call
    ended: asyncio.Future[None]
    """Raises `grpc.RpcError`, HubError for a refusal, or TimeoutError for a silent broker."""
    add_credit: Callable[[int], None]
    stop: Callable[[], object]


class SharedCall:
    """One `ReadEventStreams` call. It ends with its last reader, and then calls `on_end`."""

    def __init__(self, call: Call, on_end: Callable[[], None]) -> None:
        self.call = call
        self.is_open = True
        """Whether the call takes further readers."""
        self._numbers = itertools.count(1)
        self._readers: dict[int, tuple[OnPage, asyncio.Future[None]]] = {}
        # None half-closes the call.
        self._requests: asyncio.Queue[ReadEventStreamsRequest | None] = asyncio.Queue()
        self._last_request_at = 0.0
        self.running = asyncio.create_task(self._run())
        self.running.add_done_callback(lambda _: on_end())

    def subscribe(self, request: ReadEventsRequest, on_page: OnPage) -> Subscription:
        number, ended = next(self._numbers), asyncio.get_running_loop().create_future()
        self._readers[number] = on_page, ended
        self.call.connection.has_read_events |= not request.progress_only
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
            if not self.call.connection.has_read_events:
                # The connection closes at once, because the program may fork as soon as its request has ended.
                self.running.cancel()

    async def _run(self) -> None:
        writing = asyncio.create_task(self._write())
        try:
            await self._read()
        except Exception as error:  # noqa: BLE001 - the readers raise it.
            for number in list(self._readers):
                self._end(number, error)
        finally:
            self.is_open = False
            writing.cancel()
            # The hub has closed the connection.
            for _, ended in self._readers.values():
                ended.cancel()

    async def _read(self) -> None:
        while True:
            async with asyncio.timeout(SILENCE_S):
                response = await self.call.read()
            if response is None:
                raise unavailable("the broker has ended the call")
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
