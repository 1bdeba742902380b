"""Uploads the payload of a task before the task is sent."""

import contextvars
import threading
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from typing import TypeVar

import grpc

from agenthub._base.enums import CancelOutcome
from agenthub._base.errors import HubError
from agenthub._base.event_loops import running_loop
from agenthub._base.futures import HubFuture, on_done, running_future
from agenthub._base.threads import Threads
from agenthub._connection.session import Session
from agenthub._connection.transfers import Transfer
from agenthub._payloads.upload import Upload
from agenthub.v1 import task_pb2

T = TypeVar("T")


@dataclass(frozen=True)
class TaskUpload:
    """A task that still lacks the reference to its payload."""

    session: Session
    threads: Threads
    task: task_pb2.Task
    upload: Upload
    is_cancelled: Callable[[], bool] = lambda: False
    on_stored: Callable[[], None] = lambda: None
    is_needless: Callable[[], bool] = lambda: False
    """Whether the broker already has the task. It may block."""
    sending: Future[None] = field(default_factory=Future)
    """Can be cancelled during the upload. Otherwise it is done when the task is on its way, or the upload has failed."""

    def then(self, send: Callable[[], HubFuture[T]]) -> HubFuture[T]:
        """Uploads, and calls `send`. The future gives the value of `send`, or raises the failure of the upload.

        The call waits for the upload, so that a thread's tasks keep their order and its file may be closed afterwards.
        On an event loop and in the session's thread, it returns at once.
        """
        transfer = Transfer(self.session.link, lambda: self.is_cancelled() or self.sending.cancelled())
        future: HubFuture[T] = running_future()
        self.session.finish_before_close(future)

        def run() -> None:
            try:
                self._store(transfer)
                on_done(send(), partial(copy_outcome, future))
            except BaseException as error:
                future.set_exception(error)
                if not isinstance(error, Exception):
                    raise
            finally:
                if self.sending.running():
                    self.sending.set_result(None)

        if running_loop() or threading.current_thread() is self.session.thread:
            self.threads.run(partial(contextvars.copy_context().run, run))
        else:
            run()
        return future

    def _store(self, transfer: Transfer) -> None:
        try:
            if not self.is_needless():
                self.task.payload_ref.CopyFrom(
                    transfer.upload(self.upload, self.task.to, parent_mailbox=self.task.parent.mailbox)
                )
        finally:
            if not self.sending.set_running_or_notify_cancel():
                raise HubError("the task was cancelled during its upload", grpc.StatusCode.CANCELLED)
        self.on_stored()

    def cancel(self, cancel_at_broker: Callable[[], HubFuture[CancelOutcome]]) -> HubFuture[CancelOutcome]:
        """Stops the upload, and cancels the task in case the broker has it."""
        was_uploading = self.sending.cancel()
        future: HubFuture[CancelOutcome] = running_future()

        def answered(done: Future[CancelOutcome]) -> None:
            if was_uploading and not done.exception() and done.result() == "not_found":
                future.set_result("cancelled")
            else:
                copy_outcome(future, done)

        self.sending.add_done_callback(lambda _: on_done(cancel_at_broker(), answered))
        return future


@dataclass(frozen=True)
class DelayedTask:
    """A task that is sent only after a write of its parent is durable."""

    task: task_pb2.Task
    stored: HubFuture[None]

    def then(self, send: Callable[[], HubFuture[T]]) -> HubFuture[T]:
        """Like `TaskUpload.then`, but never blocks."""
        future: HubFuture[T] = running_future()
        context = contextvars.copy_context()

        def run(stored: Future[None]) -> None:
            try:
                stored.result()
                on_done(context.run(send), partial(copy_outcome, future))
            except Exception as error:  # noqa: BLE001 - the future raises it.
                future.set_exception(error)

        on_done(self.stored, run)
        return future


def copy_outcome(target: HubFuture[T], done: Future[T]) -> None:
    if error := done.exception():
        target.set_exception(error)
    else:
        target.set_result(done.result())
