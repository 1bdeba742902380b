"""Reads the events of one task, over any number of consecutive calls."""

import asyncio
import random
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Any

import grpc

from agenthub._base.errors import HubError, is_proxy_error, rpc_error
from agenthub._base.event_loops import call_on_loop
from agenthub._base.futures import release
from agenthub._queries.reader_pool import ReaderPool
from agenthub._queries.subscriptions import CREDIT_BYTES, SILENCE_S, Subscription
from agenthub.v1 import broker_pb2

# The range of the pause between calls that fail, in seconds.
MIN_PAUSE_S = 0.05
MAX_PAUSE_S = 2.0
# How often a reader checks for pages during `SILENCE_S`.
SILENCE_CHECKS = 3
TRANSIENT_CODES = {
    grpc.StatusCode.UNAVAILABLE,
    # How gRPC reports a stream that a proxy has cut.
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.INTERNAL,
    grpc.StatusCode.UNKNOWN,
    # The token has expired. The session gets a new one, or ends.
    grpc.StatusCode.UNAUTHENTICATED,
}


class Reader:
    """Receives pages on the pool's loop, and keeps them for one consumer in any thread. Its credit limits their size."""

    def __init__(
        self,
        pool: ReaderPool,
        mailbox: str,
        task_id: str,
        after: int,
        published: Future[Any] | None = None,
        on_idle: Callable[[], None] | None = None,
        with_progress: bool = False,
    ) -> None:
        """`on_idle` is called while the task has no events, at doubling intervals. It must not block."""
        self._pool = pool
        self._request = broker_pb2.ReadEventsRequest(
            mailbox=mailbox, task_id=task_id, after=after, with_progress=with_progress
        )
        self._on_idle = on_idle
        self._idle_responses = self._silent_checks = 0
        self._pause_s = MIN_PAUSE_S
        self._was_admitted = False
        self._subscription: Subscription | None = None
        # With the credit that each has cost. Only the consumer removes them.
        self._pages: deque[tuple[broker_pb2.ReadEventsResponse, int]] = deque()
        # The credit that the consumer has not returned yet, and the credit of empty pages.
        self._taken_bytes = self._idle_bytes = 0
        self._wake: Callable[[], None] = lambda: None
        # The state of `receiving`, whose methods take a lock.
        self._has_ended = self._is_cancelled = False
        self.receiving = pool.submit(self._receive(published))
        """Cancelling it makes the consumer raise CancelledError."""
        self.receiving.add_done_callback(self._ended)

    def next_page(self) -> broker_pb2.ReadEventsResponse | None:
        """Blocks until the next page that has events or a progress report. Returns None after the last one."""
        while self._must_wait():
            self._wake = (woken := threading.Event()).set
            if self._must_wait():
                self._pool.link.check_process()
                woken.wait()
        if not (page := self._take()):
            self.receiving.result()
        return page

    async def read(self) -> broker_pb2.ReadEventsResponse | None:
        """Like `next_page`, on any event loop."""
        while self._must_wait():
            loop = asyncio.get_running_loop()
            self._wake = partial(call_on_loop, loop, partial(release, woken := loop.create_future()))
            if self._must_wait():
                self._pool.link.check_process()
                await woken
        if not (page := self._take()):
            await asyncio.wrap_future(self.receiving)
        return page

    def close(self) -> None:
        """Ends the subscription. For any thread."""
        self.receiving.cancel()

    def _ended(self, receiving: Future[None]) -> None:
        self._is_cancelled, self._has_ended = receiving.cancelled(), True
        self._wake()

    def _must_wait(self) -> bool:
        return not (self._pages or self._has_ended)

    def _take(self) -> broker_pb2.ReadEventsResponse | None:
        if not self._pages or self._is_cancelled:
            return None
        # Before the page is removed, because the next subscription begins only when no page is left.
        subscription = self._subscription
        page, size = self._pages.popleft()
        self._taken_bytes += size
        if subscription and self._taken_bytes >= CREDIT_BYTES // 2:
            self._pool.call_soon(partial(subscription.add_credit, self._taken_bytes))
            self._taken_bytes = 0
        return page

    def _add(self, page: broker_pb2.ReadEventsResponse, size: int) -> None:
        self._pause_s, self._was_admitted, self._silent_checks = MIN_PAUSE_S, True, 0
        if count := len(page.events):
            self._request.after = page.first_number + count - 1
        if count or (self._request.with_progress and page.progress.updated_at_ms):
            self._pages.append((page, size))
            self._idle_responses = 0
            self._wake()
            return
        self._idle_bytes += size
        if self._subscription and self._idle_bytes >= CREDIT_BYTES // 4:
            self._subscription.add_credit(self._idle_bytes)
            self._idle_bytes = 0
        # An idle broker responds at once, and then every five seconds.
        self._idle_responses += 1
        if self._on_idle and self._idle_responses > 1 and self._idle_responses.bit_count() == 1:
            self._on_idle()

    async def _receive(self, published: Future[Any] | None) -> None:
        try:
            if published:
                await asyncio.wrap_future(published)
            while not await self._subscribe():
                # Otherwise each reconnect would add the pages of a new credit to those of a slow consumer.
                while self._pages:
                    await asyncio.sleep(MIN_PAUSE_S)
        except BaseException:
            # A closed connection raises CancelledError too. Only a consumer that still waits needs the real cause.
            if (task := asyncio.current_task()) and not task.cancelling():
                self._pool.raise_if_ended()
            raise

    async def _subscribe(self) -> bool:
        """Returns True after the last page, and False after a transient error and a pause."""
        subscription = self._subscription = await self._pool.subscribe(self._request, self._add)
        is_silent = is_from_proxy = False
        try:
            await self._until_ended(subscription)
        except TimeoutError:
            failure, is_silent = HubError("the broker does not respond", grpc.StatusCode.UNAVAILABLE), True
        except grpc.RpcError as error:
            failure, is_from_proxy = rpc_error(error), is_proxy_error(error)
        except HubError as error:
            failure = error
        else:
            return True
        finally:
            subscription.stop()
        if not (self._is_transient(failure) or is_from_proxy):
            raise failure
        if failure.code == grpc.StatusCode.UNAUTHENTICATED:
            self._pool.renew_credentials(subscription.call)
        if is_silent or self._pause_s == MAX_PAUSE_S:
            # Behind a load balancer, another connection may also reach another broker.
            self._pool.retire(subscription.call, failure)
        await asyncio.sleep(self._pause_s * random.uniform(0.5, 1))
        self._pause_s = min(2 * self._pause_s, MAX_PAUSE_S)
        return False

    async def _until_ended(self, subscription: Subscription) -> None:
        """Raises TimeoutError if the reader has credit, but gets no pages."""
        self._silent_checks = 0
        while not subscription.ended.done():
            if self._silent_checks == SILENCE_CHECKS:
                raise TimeoutError
            self._silent_checks = 0 if self._pages else self._silent_checks + 1
            await asyncio.wait([subscription.ended], timeout=SILENCE_S / SILENCE_CHECKS)
        subscription.ended.result()

    def _is_transient(self, error: HubError) -> bool:
        # A new reader beyond a limit is refused. A reader that has lost its call waits for room.
        return self._was_admitted if error.code == grpc.StatusCode.RESOURCE_EXHAUSTED else error.code in TRANSIENT_CODES
