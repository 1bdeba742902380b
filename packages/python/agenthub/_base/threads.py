"""The threads and timers of the SDK."""

import queue
import threading
from collections.abc import Callable
from typing import Any, TypeVar

from agenthub._base.futures import HubFuture, running_future
from agenthub._base.timers import Timers

T = TypeVar("T")

# How long an idle thread is kept, in seconds.
IDLE_S = 10

# Each thread of a pool runs these after each call, to release thread-local resources.
thread_cleanups: set[Callable[[], None]] = set()


class Threads:
    """An unbounded thread pool, so that a hung call never delays others.

    Threads are reused, because starting one is slow while others hold the GIL. They are daemon threads.
    """

    def __init__(self) -> None:
        self._calls: queue.SimpleQueue[Callable[[], None]] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)
        self.timers = Timers()

    def run(self, call: Callable[[], None]) -> None:
        if self._idle.acquire(blocking=False):
            self._calls.put(call)
        else:
            threading.Thread(target=self._work, args=[call], daemon=True).start()

    def submit(self, call: Callable[[], T]) -> HubFuture[T]:
        """Like `run`, with a future for the outcome of the call."""
        future: HubFuture[T] = running_future()

        def run() -> None:
            try:
                future.set_result(call())
            except Exception as error:  # noqa: BLE001 - the future raises it.
                future.set_exception(error)

        self.run(run)
        return future

    def _work(self, call: Callable[[], None]) -> None:
        while True:
            call()
            for clean_up in tuple(thread_cleanups):
                clean_up()
            self._idle.release()
            try:
                call = self._calls.get(timeout=IDLE_S)
            except queue.Empty:
                if self._idle.acquire(blocking=False):
                    return
                # A call was assigned to this thread just as it timed out.
                call = self._calls.get()


def start_timer(ms: float, call: Callable[..., object], *args: Any) -> threading.Timer:
    timer = threading.Timer(ms / 1000, call, args)
    # The timer must not keep the process alive.
    timer.daemon = True
    timer.start()
    return timer
