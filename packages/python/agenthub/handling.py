"""The `Job` that a handler receives, and the threads and wrappers that run handlers."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import queue
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, ParamSpec, TypeVar

from agenthub.abort import Aborted, current_abort
from agenthub.errors import RetryLater
from agenthub.futures import Answer, running_answer
from agenthub.logs import log
from agenthub.messages import Message, checked_text
from agenthub.session import Session
from agenthub.v1 import session_pb2
from agenthub.values import encode

P = ParamSpec("P")
T = TypeVar("T")

# How long an idle thread is kept, in seconds.
IDLE_S = 10


class Job:
    """What a handler can do while it works on a task."""

    def __init__(self, session: Session, delivery: session_pb2.Delivery, aborted: Aborted) -> None:
        self.attempt: int = delivery.attempt
        """The attempt number, from 1."""
        self._aborted = aborted
        self._has_read_aborted = False
        self._session = session
        self._lease = delivery.lease

    @property
    def aborted(self) -> threading.Event:
        """Set when the task is cancelled, exceeds its time limit or is redelivered. Check it periodically.

        If the handler has read this property, what it returns after an abort is discarded.
        """
        self._has_read_aborted = True
        return self._aborted

    @property
    def given_up(self) -> bool:
        """Whether the task was aborted and the handler has read `aborted`, so that its output may be partial."""
        return self._has_read_aborted and self._aborted.is_set()

    def progress(self, percent: float, message: str = "", data: object = None) -> None:
        """Reports progress to the requester. `data` is partial output, encoded like a result. Best effort."""
        try:
            payload, content_type = encode(data, "data")
            checked_text(message, "message")
        except (TypeError, ValueError) as error:
            log.warning("a progress report is not sent: %s", error)
            return
        update = session_pb2.ProgressUpdate(
            lease=self._lease, percent=int(percent), message=message, payload=payload, content_type=content_type
        )
        if (size := update.ByteSize()) > self._session._limits.task_bytes:
            # The broker would end the connection.
            log.warning("a progress report of %d bytes is too large, and not sent", size)
        else:
            self._session._send_frame(progress=[update])

    def extend(self, seconds: float) -> None:
        """Extends the time limit to `seconds` from now, if the task has `max_run_s`."""
        self._session._extend(self._lease, seconds)

    def bind(self, function: Callable[P, T]) -> Callable[P, T]:
        """Wraps a function for a thread or thread pool, which does not inherit context variables.

        Requests that the function makes are cancelled with this task, and belong to its trace:
        `pool.map(job.bind(call_tool), tools)`.
        """
        context = contextvars.copy_context()
        context.run(current_abort.set, self._aborted)

        @functools.wraps(function)
        def bound(*args: P.args, **kwargs: P.kwargs) -> T:
            # A copy for each call, because only one thread at a time can enter a context.
            return context.copy().run(function, *args, **kwargs)

        return bound


class Threads:
    """An unbounded thread pool, so that a hung call never delays others.

    Threads are reused, because starting one is slow while others hold the GIL. They are daemon threads.
    """

    def __init__(self) -> None:
        self._calls: queue.SimpleQueue[Callable[[], None]] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)

    def run(self, call: Callable[[], None]) -> None:
        if self._idle.acquire(blocking=False):
            self._calls.put(call)
        else:
            threading.Thread(target=self._work, args=[call], daemon=True).start()

    def submit(self, call: Callable[[], T]) -> Answer[T]:
        """Like `run`, with an answer for the outcome of the call."""
        answer: Answer[T] = running_answer()

        def run() -> None:
            try:
                answer.set_result(call())
            except Exception as error:  # noqa: BLE001 - the answer raises it.
                answer.set_exception(error)

        self.run(run)
        return answer

    def _work(self, call: Callable[[], None]) -> None:
        while True:
            call()
            self._idle.release()
            try:
                call = self._calls.get(timeout=IDLE_S)
            except queue.Empty:
                if self._idle.acquire(blocking=False):
                    return
                # A call was assigned to this thread just as it timed out.
                call = self._calls.get()


Handler = Callable[[Message, Job], object]


def threaded(handler: Handler) -> Handler:
    """Wraps a handler so that a thread can call it. An async handler runs on the current event loop.

    The wrapper raises if the handler has seen an abort, so that partial output does not become the result. Raises
    TypeError if the handler does not accept a task and a job, which would otherwise fail every attempt of every task.
    """
    try:
        inspect.signature(handler).bind("task", "job")
    except TypeError as error:
        raise TypeError(f"a handler is called with a task and a job: {error}") from error
    except ValueError:  # Some built-in functions have no signature.
        pass
    try:
        return on_loop(asyncio.get_running_loop(), discard_after_abort(handler))
    except RuntimeError:
        return discard_after_abort(handler)


def discard_after_abort(handler: Handler) -> Handler:
    def handle(task: Message, job: Job) -> object:
        answer = handler(task, job)
        if job.given_up:
            raise RuntimeError("aborted")
        return answer

    return handle


def on_loop(loop: asyncio.AbstractEventLoop, handler: Handler) -> Handler:
    """If the handler returns a coroutine, runs that on the loop, and cancels it on an abort."""

    def handle(task: Message, job: Job) -> object:
        answer: Any = handler(task, job)
        if not inspect.iscoroutine(answer):
            return answer
        if not loop.is_running():
            answer.close()
            log.error("can't work on %s, because the event loop has ended: close the hub before the loop", task.to)
            raise RetryLater(5, "the event loop has ended")
        finished: Future[asyncio.Task[object]] = Future()
        loop.call_soon_threadsafe(start_task, answer, job._aborted, finished)
        # Wait for the end, not only for the abort: the handler keeps its slot while it cleans up.
        result = finished.result().result()
        if job._aborted.is_set():
            raise RuntimeError("aborted")
        return result

    return handle


def start_task(
    coroutine: Coroutine[Any, Any, object], aborted: Aborted, finished: Future[asyncio.Task[object]]
) -> None:
    """Runs on the event loop. Gives the asyncio task to `finished` when it has ended."""
    task = asyncio.create_task(coroutine)
    task.add_done_callback(finished.set_result)

    def cancel() -> None:
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            task.get_loop().call_soon_threadsafe(task.cancel)

    aborted.on_set(cancel)
