"""The future of a sub-task's result."""

import asyncio
import concurrent.futures
from collections.abc import Callable, Generator
from contextlib import AbstractContextManager
from functools import partial
from typing import Any

from agenthub._base.event_loops import running_loop
from agenthub._base.futures import HubFuture, on_done
from agenthub._base.threads import Threads
from agenthub._requests.request import OpenRequest, ProgressCallback
from agenthub._tasks.messages import Result, TaskFailedError
from agenthub._workers.slot import Slot


class SubtaskRequest(OpenRequest):
    """A request during which the handler has no slot, and which lets the handler continue only when it has one again.

    A timeout of `result` ends the wait but not the request, so a later `result` or `await` begins a new wait.
    """

    def __init__(
        self,
        slot: Slot,
        lock: AbstractContextManager[object],
        threads: Threads,
        callback: ProgressCallback | None,
        existed_before: Callable[[bool | None], bool] | None,
    ) -> None:
        super().__init__(callback)
        self._slot = slot
        self._lock = lock
        self._threads = threads
        # In a retry: says, for the `duplicate` of the ack, whether an earlier attempt has created the sub-task.
        self._existed_before = existed_before
        self._is_from_earlier_attempt = False
        self._has_outcome = False
        on_done(self, lambda _: self._end_wait())

    def result(self, timeout: float | None = None) -> Result:
        """Waits for the result, and then for a slot. `timeout` limits only the first wait."""
        return super().result(self._block(timeout))

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Like `result`, but returns the error or None."""
        return super().exception(self._block(timeout))

    def __await__(self) -> Generator[Any, None, Result]:
        self.begin_wait()
        try:
            return (yield from super().__await__())
        except (Exception, asyncio.CancelledError):
            # The handler may catch the error, such as that of `asyncio.timeout`, and continue.
            if not (may_continue := self._end_wait()).done():
                yield from may_continue.__await__()
            raise

    def accept(self, duplicate: bool | None) -> None:
        super().accept(duplicate)
        self._is_from_earlier_attempt = self._existed_before is not None and self._existed_before(duplicate)

    def _block(self, timeout: float | None) -> float | None:
        """Blocks a thread until the handler may continue. Returns the timeout that remains."""
        if self.done() or running_loop():
            return timeout
        self.begin_wait()
        concurrent.futures.wait([self], timeout)
        self._end_wait().result()
        return None if self._has_outcome else 0

    def begin_wait(self) -> None:
        """Gives up the slot of the handler, unless the result has arrived."""
        with self._lock:
            if not self._has_outcome and not self.done():
                self._slot.begin_wait(self)

    def _end_wait(self) -> HubFuture[None]:
        with self._lock:
            return self._slot.end_wait(self)

    def _complete(self, outcome: Result | BaseException) -> None:
        if isinstance(outcome, TaskFailedError) and self._is_from_earlier_attempt:
            outcome.is_from_earlier_attempt = True
        complete = partial(super()._complete, outcome)
        with self._lock:
            self._has_outcome = True
            if not (may_continue := self._end_wait()).done():
                # In a thread, because done callbacks may block.
                on_done(may_continue, lambda _: self._threads.run(complete))
                return
        complete()
