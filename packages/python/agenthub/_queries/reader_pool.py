"""The connections over which a hub reads task events, and the event loop that serves them.

A blocking gRPC stream needs a thread that wakes up ten times a second, which does not scale to thousands of streams. So
these calls use `grpc.aio`, on a loop of the SDK, whether the program uses asyncio or not.
"""

import asyncio
import contextvars
import os
import threading
from collections import Counter
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from functools import partial
from typing import Any, TypeVar

from agenthub._base.errors import HubError
from agenthub._base.logs import log
from agenthub._connection.link import Link
from agenthub._connection.route import Route
from agenthub._queries.reader_connection import Call, Connection
from agenthub._queries.subscriptions import OnPage, SharedCall, Subscription
from agenthub._queries.wait_warnings import WaitWarnings
from agenthub.v1 import broker_pb2, broker_pb2_grpc

T = TypeVar("T")

# How often a reader checks whether the session has connected, in seconds.
CONNECTED_POLL_S = 0.1
# How often connections with calls are checked, in seconds, and after how many checks their brokers are.
CHECK_S = 0.25
CHECKS_PER_QUESTION = 8

# By process id, because a forked child lacks the thread. All hubs share the loop: old releases of `grpc.aio` log errors
# if several loops use it.
loops: dict[int, asyncio.AbstractEventLoop] = {}
# The number of open connections of all hubs, by the id of the process that has opened them.
open_connections: Counter[int] = Counter()


class ReaderPool:
    """Starts calls at the broker that the session uses, with its credentials, so that readers follow its failovers.

    `submit`, `call_soon` and `close` are for any thread. The other methods run on the loop.
    """

    def __init__(self, link: Link, warnings: WaitWarnings) -> None:
        self.link = link
        self.warnings = warnings
        self._connections: list[Connection] = []
        # The loop keeps only weak references to its tasks.
        self._tasks: set[Future[Any] | asyncio.Task[None]] = set()
        self._shared: SharedCall | None = None
        self._last_error = ""
        self._next_check: asyncio.TimerHandle | None = None

    def submit(self, coroutine: Coroutine[Any, Any, T]) -> Future[T]:
        """Runs a coroutine on the loop. Cancelling the future cancels the coroutine."""
        self.link.check_process()
        # An empty context, so that a connection does not keep the task of a handler in memory.
        future = contextvars.Context().run(asyncio.run_coroutine_threadsafe, coroutine, background_loop())
        self._tasks.add(future)
        future.add_done_callback(self._tasks.discard)
        return future

    def call_soon(self, callback: Callable[[], None]) -> None:
        background_loop().call_soon_threadsafe(callback)

    def close(self) -> None:
        """Cancels the calls, and closes the connections. Does not block."""
        if self._connections or self._tasks:
            self.call_soon(self._close_all)

    def raise_if_ended(self) -> None:
        """Raises the error that has ended the session."""
        if self.link.terminated.is_set():
            raise self.link.end_error() from None

    async def subscribe(self, request: broker_pb2.ReadEventsRequest, on_page: OnPage) -> Subscription:
        """Waits until the session is connected. The caller must stop the subscription."""
        self.raise_if_ended()
        while not self.link.welcomed:
            await asyncio.sleep(CONNECTED_POLL_S)
            self.raise_if_ended()
        shared = self._shared
        if not (shared and shared.is_open and self._is_current(shared.call.connection)):
            call = self._start_call()
            shared = self._shared = SharedCall(call, partial(self._end_call, call))
            self._tasks.add(shared.running)
            shared.running.add_done_callback(self._tasks.discard)
        return shared.subscribe(request, on_page)

    def renew_credentials(self, call: Call) -> None:
        """Makes the session replace the token of a call that was refused."""
        self.link.renew_credentials(call.connection.route)

    def _start_call(self) -> Call:
        connection = next(filter(self._is_current, self._connections), None) or self._connect(self.link.route)
        stream = broker_pb2_grpc.BrokerStub(connection.channel).ReadEventStreams(metadata=connection.route.metadata)
        connection.calls.add(call := Call(connection, stream))
        self._next_check = self._next_check or background_loop().call_later(CHECK_S, self._check, 1)
        return call

    def _end_call(self, call: Call) -> None:
        call.stream.cancel()
        call.connection.calls.discard(call)
        self._close_idle()

    def retire(self, call: Call, error: HubError) -> None:
        """Starts no more calls on the connection of a call that has failed."""
        call.connection.takes_calls = False
        # Log each error once, because thousands of readers may have it.
        if self._last_error != str(error):
            self._last_error = str(error)
            log.warning("task events can't be read now: %s", error)

    def _check(self, number: int) -> None:
        """Moves the readers away from silent brokers."""
        used = [connection for connection in self._connections if connection.calls]
        self._next_check = background_loop().call_later(CHECK_S, self._check, number + 1) if used else None
        for connection in used:
            if connection.route is self.link.silent_route:
                connection.abandon()
            for channel in connection.hedge(CHECK_S, self.link.hedge_s):
                self.submit(channel.close())
        if number % CHECKS_PER_QUESTION == 0:
            # The session watches its own broker.
            for broker in {broker for each in used for broker in each.brokers} - {self.link.last_welcome.broker}:
                threading.Thread(target=self._leave_if_dead, args=[broker], daemon=True).start()

    def _leave_if_dead(self, broker: str) -> None:
        """Blocks, and so runs in a thread."""

        def leave() -> None:
            for connection in self._connections:
                if broker in connection.brokers:
                    connection.abandon()

        if self.link.is_dead(broker):
            self.call_soon(leave)

    def _connect(self, route: Route) -> Connection:
        self._close_idle()
        check_not_forked()
        open_connections[os.getpid()] += 1
        self._connections.append(Connection(route, route.dial_async()))
        return self._connections[-1]

    def _is_current(self, connection: Connection) -> bool:
        return connection.takes_calls and connection.route is self.link.route

    def _close_idle(self) -> None:
        """Keeps the current connection for the next stream, unless the connection has served only requests.

        An open connection keeps a forked child from reading events, and a mere request must not have that effect.
        """
        for connection in list(self._connections):
            if not (connection.calls or (connection.has_read_events and self._is_current(connection))):
                self._close(connection)

    def _close_all(self) -> None:
        for connection in list(self._connections):
            # In old releases of gRPC, closing a channel does not cancel a call that has had a response.
            for call in connection.calls:
                call.stream.cancel()
            self._close(connection)

    def _close(self, connection: Connection) -> None:
        self._connections.remove(connection)
        open_connections[os.getpid()] -= 1
        for channel in connection.channel, *connection.spares:
            self.submit(channel.close())


def check_not_forked() -> None:
    """While an inherited channel exists, `grpc.aio` does not restart its polling thread, and new calls would hang."""
    if any(count and process != os.getpid() for process, count in open_connections.items()):
        raise RuntimeError(
            "task events can't be read in a fork of a process whose open Hub has read some: use the start method spawn"
        )


def background_loop() -> asyncio.AbstractEventLoop:
    """The loop of this process, which runs in a daemon thread from the first call on."""
    if (process := os.getpid()) not in loops:
        loop = asyncio.new_event_loop()
        # `setdefault` is atomic, so one of several threads wins. A lock could be inherited in its locked state.
        if loops.setdefault(process, loop) is loop:
            threading.Thread(target=loop.run_forever, name="agenthub-readers", daemon=True).start()
        else:
            loop.close()
    return loops[process]
