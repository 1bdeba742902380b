"""Lets requests wait at the broker for the progress and the end of tasks that another session has published."""

import asyncio
import time
from collections.abc import Callable

import grpc

from agenthub._base.errors import HubError
from agenthub._base.polling import MIN_INTERVAL_S
from agenthub._connection.greenlets import has_green_threads
from agenthub._queries.reader_pool import ReaderPool
from agenthub._queries.subscriptions import CREDIT_BYTES, SILENCE_S, Subscription
from agenthub.v1 import broker_pb2, task_pb2

# How long no reader starts after a broker has refused one, in seconds.
DECLINED_S = 60
REFUSALS = grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.RESOURCE_EXHAUSTED


class ProgressReaders:
    """Subscribes to the progress of tasks in the shared call. After a refusal, requests poll for a while."""

    def __init__(self, pool: ReaderPool) -> None:
        self._pool = pool
        self._declined_until = 0.0

    def start(
        self,
        mailbox: str,
        task_id: str,
        on_progress: Callable[[task_pb2.Progress], object],
        is_wanted: Callable[[], bool],
        on_end: Callable[[], None],
    ) -> bool:
        """Starts one reader, or returns False if the caller has to poll. The callbacks must not block.

        `on_end` is called when the task has ended, the call has failed, or the task is no longer wanted. The caller
        finds out with a lookup whether the task has ended.
        """
        if time.monotonic() < self._declined_until or has_green_threads():
            return False
        request = broker_pb2.ReadEventsRequest(mailbox=mailbox, task_id=task_id, progress_only=True)
        self._pool.submit(self._read(request, on_progress, is_wanted)).add_done_callback(lambda _: on_end())
        return True

    async def _read(
        self,
        request: broker_pb2.ReadEventsRequest,
        on_progress: Callable[[task_pb2.Progress], object],
        is_wanted: Callable[[], bool],
    ) -> None:
        # None follows the last page.
        pages: asyncio.Queue[tuple[broker_pb2.ReadEventsResponse, int] | None] = asyncio.Queue()
        subscription: Subscription | None = None
        taken_bytes = 0
        try:
            subscription = await self._pool.subscribe(request, lambda page, size: pages.put_nowait((page, size)))
            subscription.ended.add_done_callback(lambda _: pages.put_nowait(None))
            # The broker responds at least every five seconds, which limits how long an unwanted reader stays.
            while is_wanted() and (received := await asyncio.wait_for(pages.get(), SILENCE_S)):
                page, size = received
                if page.progress.updated_at_ms:
                    on_progress(page.progress)
                if (taken_bytes := taken_bytes + size) >= CREDIT_BYTES // 2:
                    subscription.add_credit(taken_bytes)
                    taken_bytes = 0
            if subscription.ended.done():
                subscription.ended.result()
        except HubError as error:
            if error.code in REFUSALS:
                self._decline()
        except grpc.RpcError as error:
            if error.code() in REFUSALS:
                self._decline()
        except TimeoutError:
            pass
        except RuntimeError:  # This process is a fork.
            self._decline()
        finally:
            if subscription:
                subscription.stop()
        # Otherwise a reader that ends at once would cause a tight loop of lookups.
        await asyncio.sleep(MIN_INTERVAL_S)

    def _decline(self) -> None:
        self._declined_until = time.monotonic() + DECLINED_S
