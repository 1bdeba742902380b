"""Lets requests wait at the broker for the progress and the end of tasks that another session has published."""

import asyncio
import threading
import time
from collections.abc import Callable

import grpc

from agenthub._base.polling import MIN_INTERVAL_S
from agenthub._connection.greenlets import has_green_threads
from agenthub._queries.reader_pool import CALLS_PER_CONNECTION, ReaderPool
from agenthub._queries.subscriptions import SILENCE_S
from agenthub.v1 import broker_pb2, task_pb2

# How long no call starts after a broker has refused one, in seconds.
DECLINED_S = 60
REFUSALS = grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.RESOURCE_EXHAUSTED


class ProgressReaders:
    """Makes as many calls as share one connection. Further requests poll, so that they open no more connections."""

    def __init__(self, pool: ReaderPool) -> None:
        self._pool = pool
        self._free_calls = threading.Semaphore(CALLS_PER_CONNECTION)
        self._declined_until = 0.0

    def start(
        self,
        mailbox: str,
        task_id: str,
        on_progress: Callable[[task_pb2.Progress], object],
        is_wanted: Callable[[], bool],
        on_end: Callable[[], None],
    ) -> bool:
        """Starts one call, or returns False if the caller has to poll. The callbacks must not block.

        `on_end` is called when the task has ended, the call has failed, or the task is no longer wanted. The caller
        finds out with a lookup whether the task has ended.
        """
        is_declined = time.monotonic() < self._declined_until
        if is_declined or has_green_threads() or not self._free_calls.acquire(blocking=False):
            return False

        def ended(_: object) -> None:
            self._free_calls.release()
            on_end()

        request = broker_pb2.ReadEventsRequest(mailbox=mailbox, task_id=task_id, progress_only=True)
        self._pool.submit(self._read(request, on_progress, is_wanted)).add_done_callback(ended)
        return True

    async def _read(
        self,
        request: broker_pb2.ReadEventsRequest,
        on_progress: Callable[[task_pb2.Progress], object],
        is_wanted: Callable[[], bool],
    ) -> None:
        call = None
        try:
            call = await self._pool.start_call(request)
            # The broker responds at least every five seconds, which limits how long an unwanted call stays open.
            while is_wanted() and (page := await asyncio.wait_for(call.read(), SILENCE_S)) is not None:
                if page.progress.updated_at_ms:
                    on_progress(page.progress)
        except grpc.RpcError as error:
            if error.code() in REFUSALS:
                self._decline()
        except TimeoutError:
            pass
        except RuntimeError:  # The session has ended, or this process is a fork.
            self._decline()
        finally:
            if call:
                self._pool.end_call(call)
        # Otherwise a call that ends at once would cause a tight loop of lookups.
        await asyncio.sleep(MIN_INTERVAL_S)

    def _decline(self) -> None:
        self._declined_until = time.monotonic() + DECLINED_S
