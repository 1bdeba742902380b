"""The futures of a sub-task's result and of its ack."""

import asyncio
import concurrent.futures
import contextlib
from collections.abc import Callable, Generator
from concurrent.futures import Future
from contextlib import AbstractContextManager
from functools import partial
from typing import Any, TypeVar

from agenthub._base.errors import InvalidResultError, Suspended
from agenthub._base.event_loops import deferring_callbacks, running_loop
from agenthub._base.futures import HubFuture, on_done, until_done
from agenthub._base.threads import Threads
from agenthub._connection.link import Link
from agenthub._requests.publishing import PublishAck, PublishFuture
from agenthub._requests.request import OpenRequest, ProgressCallback
from agenthub._requests.task_upload import copy_outcome
from agenthub._tasks.events import QuestionEvent
from agenthub._tasks.messages import Result, TaskFailedError
from agenthub._workers.slot import Slot
from agenthub._workers.steps.subtask_call import SubtaskCall
from agenthub._workers.steps.task_watch import has_callbacks

T = TypeVar("T")


class ObservedFuture(HubFuture[T]):
    """Tells its call when the handler takes an interest in the outcome."""

    _ordered: SubtaskCall
    _is_hashed_in_thread = False

    def __hash__(self) -> int:
        # `concurrent.futures.wait` and `as_completed` call no public method, but they put their futures into a set.
        # So the SDK itself must not use these futures as keys.
        if not running_loop():
            self._is_hashed_in_thread = True
            self._ordered.observe()
        return object.__hash__(self)

    def add_done_callback(self, fn: Callable[[Future[T]], object]) -> None:
        self._ordered.observe()
        super().add_done_callback(fn)

    def cancel(self) -> bool:
        self._ordered.observe()
        return super().cancel()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        self._ordered.observe()
        return super().exception(timeout)


class SubtaskRequest(ObservedFuture[Result], OpenRequest):
    """A request during which the handler has no slot, and which lets the handler continue only when it has one again.

    A timeout of `result` ends the wait but not the request, so a later `result` or `await` begins a new wait.
    """

    def __init__(
        self,
        ordered: SubtaskCall,
        slot: Slot,
        lock: AbstractContextManager[object],
        threads: Threads,
        callback: ProgressCallback | None,
        existed_before: Callable[[bool | None], bool] | None,
    ) -> None:
        self._ordered = ordered
        super().__init__(callback)
        self._slot = slot
        self._lock = lock
        self._threads = threads
        # In a retry: says, for the `duplicate` of the ack, whether an earlier attempt has created the sub-task.
        self._existed_before = existed_before
        self._is_from_earlier_attempt = False
        self._has_outcome = False
        self._awaiting: list[asyncio.Task[Any] | None] = []
        ordered.call.interrupt, ordered.call.is_awaited = self._interrupt, lambda: self.is_awaited
        on_done(self, lambda _: self._ended())

    @property
    def is_awaited(self) -> bool:
        """Whether the handler waits for it now. The end of a `concurrent.futures.wait` can't be seen."""
        if self._ordered.on_observed:
            return False
        # Nobody waits for the task of a race's loser anymore.
        in_task = any(task and has_callbacks(task) for task in self._awaiting.copy())
        return bool(in_task or self._ordered.call.waiter or self._callbacks or self._is_hashed_in_thread)

    def result(self, timeout: float | None = None) -> Result:
        """Waits for the result, and then for a slot. `timeout` limits only the first wait."""
        try:
            return super().result(self._block(timeout))
        except Suspended:
            self._ordered.note_signal()
            raise

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Like `result`, but returns the error or None."""
        if isinstance(error := super().exception(self._block(timeout)), Suspended):
            self._ordered.note_signal()
        return error

    def __await__(self) -> Generator[Any, None, Result]:
        self._ordered.observe_in_task()
        self.begin_wait()
        cancellation = self._ordered.due_cancellation()
        while not cancellation:
            self._awaiting.append(task := asyncio.current_task())
            try:
                yield from until_done(self)
                break
            except asyncio.CancelledError as error:
                cancellation = None if not self.done() and self._ordered.postpones(error) else error
            finally:
                self._awaiting.remove(task)
        if cancellation or self.cancelled():
            turn = self._ordered.cancel(cancellation)
            self.cancel()
            # The handler may catch the error, such as that of `asyncio.timeout`, and continue.
            if not (may_continue := self._end_wait()).done():
                yield from until_done(may_continue)
            if not turn.done():
                yield from until_done(turn)
            raise cancellation or asyncio.CancelledError
        try:
            return self.result()
        except concurrent.futures.CancelledError as error:
            raise asyncio.CancelledError(*error.args) from None

    def accept(self, duplicate: bool | None) -> None:
        super().accept(duplicate)
        self._ordered.note_answer(None, duplicate)
        self._is_from_earlier_attempt = self._existed_before is not None and self._existed_before(duplicate)

    def begin_question(self, question: QuestionEvent) -> None:
        self._ordered.begin_question(question)

    def begin_download(self) -> None:
        self._ordered.call.needs_worker = True

    def _block(self, timeout: float | None) -> float | None:
        """Blocks a thread until the handler may continue. Returns the timeout that remains."""
        self._ordered.observe()
        if (loop := running_loop()) and (self.done() or loop is self.loop):
            return timeout
        ordered = self._ordered
        with ordered.blocking(has_timeout=timeout is not None):
            if timeout is not None and not self.done():
                if not ordered.has_timed_out_before():
                    self._wait(timeout)
                self._end_wait().result()
                cause = self._timeout_cause() if self._timeout_cause else ""
                error = TimeoutError(f"the broker has not acknowledged the task ({cause})") if cause else TimeoutError()
                if ordered.time_out(error):
                    raise error
            if not self.done():
                self._wait(None)
        if self.cancelled():
            self._end_wait().result()
        return None

    def _wait(self, timeout: float | None) -> None:
        self.begin_wait()
        concurrent.futures.wait([self], timeout)

    def begin_wait(self) -> None:
        """Gives up the slot of the handler, unless the result has arrived."""
        with self._lock:
            if not self._has_outcome and not self.done():
                self._slot.begin_wait(self._ordered)

    def _end_wait(self) -> HubFuture[None]:
        with self._lock:
            return self._slot.end_wait(self._ordered)

    def _ended(self) -> None:
        self._ordered.call.interrupt = self._ordered.call.is_awaited = None
        if self.cancelled():
            self._end_wait()
            self._ordered.cancel()

    def _interrupt(self, error: BaseException) -> None:
        self._has_outcome = True
        self._deliver(error)

    def _complete(self, outcome: Result | BaseException) -> None:
        if isinstance(outcome, TaskFailedError) and self._is_from_earlier_attempt:
            outcome.is_from_earlier_attempt = True
        # Each run validates the same kept result, so a mismatch has its place in the order as a result does.
        error = None if isinstance(outcome, (Result, InvalidResultError)) else outcome
        with self._lock:
            self._has_outcome = self._ordered.call.needs_worker = True
            on_done(self._end_wait(), lambda _: self._ordered.end(error, partial(self._deliver, outcome)))

    def _deliver(self, outcome: Result | BaseException) -> None:
        with deferring_callbacks(self._threads.run):
            super()._complete(Suspended() if self._ordered.is_held else outcome)


class SubtaskAck(ObservedFuture[PublishAck], PublishFuture):
    """The ack of a sub-task, which the handler gets in its turn."""

    def __init__(self, ordered: SubtaskCall, link: Link, threads: Threads, ack: HubFuture[PublishAck]) -> None:
        super().__init__(link)
        self._ordered = ordered

        def deliver(interruption: BaseException | None = None) -> None:
            ordered.call.interrupt = None
            with deferring_callbacks(threads.run):
                if ordered.is_held:
                    self.set_exception(Suspended())
                elif interruption:
                    self.set_exception(interruption)
                else:
                    copy_outcome(self, ack)

        ordered.call.interrupt = deliver
        on_done(ack, lambda _: ordered.end(ack.exception(), deliver))

    def __await__(self) -> Generator[Any, None, PublishAck]:
        self._ordered.observe()
        return super().__await__()

    def result(self, timeout: float | None = None) -> PublishAck:
        """Waits for the ack."""
        self._ordered.observe()
        with contextlib.nullcontext() if self.done() and running_loop() else self._ordered.blocking(has_timeout=False):
            return super().result(timeout)
