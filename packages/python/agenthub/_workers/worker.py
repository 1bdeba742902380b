"""Runs a handler for the deliveries of one mailbox, within its concurrency limit."""

import asyncio
import contextlib
import contextvars
import logging
import threading
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import cast

from agenthub._base.abort import Aborted, current_abort
from agenthub._base.arguments import checked_seconds
from agenthub._base.event_loops import MustRun, call_on_loop, running_loop
from agenthub._base.exits import contained
from agenthub._base.futures import HubFuture, running_future
from agenthub._base.grace_period import GracePeriod
from agenthub._base.logs import LimitedLog
from agenthub._base.threads import start_timer
from agenthub._connection.session import CLOSE_ABORT_GRACE_S, DEFAULT_GRACE_S, abort_late
from agenthub._requests.sender import Sender
from agenthub._steps.handler_options import NO_OPTIONS, HandlerOptions
from agenthub._tasks.tracing import Span, Traces
from agenthub._workers.handling import PreparedHandler, WrappedHandler, cancel_on_abort, result_of
from agenthub._workers.job import job_of_context
from agenthub._workers.loop_watch import LoopWatch
from agenthub._workers.output import Output
from agenthub._workers.running_job import RunningJob
from agenthub._workers.settling import HandlerTask, NeedsThread, has_returned_upload, settlement_of
from agenthub._workers.slot import LocalSlot, Slot
from agenthub._workers.steps.run import RunOptions
from agenthub._workers.steps.runners import run_in_thread
from agenthub._workers.stranded_parents import requeue_stranded
from agenthub._workers.subtasks import Subtasks
from agenthub.v1 import session_pb2

# How long an aborted handler that does not return keeps its slot, in seconds.
ABORT_GRACE_S = 10


@dataclass(eq=False, slots=True)
class Attempt:
    """One delivery, from its arrival until its handler has returned."""

    delivery: session_pb2.Delivery
    aborted: Aborted
    # Frees the slot when the grace time after an abort is over.
    timer: threading.Timer | None = None
    # Those of the handler that it has started with, which may be replaced meanwhile.
    options: HandlerOptions = NO_OPTIONS
    # Set while the attempt counts as running.
    job: RunningJob | None = None


def has_journal(delivery: session_pb2.Delivery) -> bool:
    return delivery.task.continuation.HasField("journal")


class Worker:
    """Returned by `Hub.work`. Stops one worker without closing the hub."""

    def __init__(self, senders: Sender, traces: Traces, handler: PreparedHandler, attach: session_pb2.Attach) -> None:
        self._sender = senders
        self._session = senders.session
        self._lock = senders.session.lock
        self._threads = senders.threads
        self._traces = traces
        self._handler = handler
        self._attach = attach
        self._draining = self._is_stopped = False
        self._grace = GracePeriod(self._session.grace)
        self._limited_log = LimitedLog()
        self._closed: HubFuture[None] = running_future()
        # The attempts that have started, and an ordered set of those that wait for a slot to start.
        self._running: set[Attempt] = set()
        self._waiting: dict[Attempt, None] = {}
        # The running attempts that have given up their slot for sub-tasks, and those of them that need one again.
        self._slotless: set[Attempt] = set()
        self._resuming: dict[Attempt, Callable[[], None]] = {}
        self._loop_watch = LoopWatch(
            self._session, self._loop_blocked, partial(self._session.resume, attach.attachment)
        )

    def close(self, grace_s: float = DEFAULT_GRACE_S) -> None:
        """Stops taking tasks, and returns when the running handlers have finished, or after `grace_s`.

        Remaining handlers are aborted, and have five more seconds. Their tasks are requeued without using an attempt.
        A task with steps is requeued between two steps, from half of `grace_s` on. A parent that only waits for
        sub-tasks is suspended at once if it can be replayed. Otherwise it is requeued early if one of them waits for an
        answer, sleeps beyond that time, or has no worker in a mailbox that this hub has served.
        On an event loop and in a handler it returns at once; see `wait_closed`.
        """
        self._session.link.check_process()
        checked_seconds(grace_s, "grace_s")
        with self._lock:
            if not self._draining:
                self._grace.begin(time.monotonic(), grace_s)
            self._stop()
            if not self._draining:
                threading.Thread(target=self._drain, args=[grace_s], daemon=True).start()
                self._draining = True
        if not running_loop() and current_abort.get() is None:
            self._closed.result()

    async def wait_closed(self) -> None:
        """Returns when `close` has finished, or the hub has ended."""
        await asyncio.wait([self._closed, self._session.closed], return_when=asyncio.FIRST_COMPLETED)  # type: ignore[type-var]

    def _stop(self) -> None:
        """Detaches from the mailbox, and requeues the tasks that have not started."""
        self._session.detach(self._attach.attachment)
        self._release_waiting()
        for job in self._waiting_jobs() or ():
            job.note_worker_stop()
        if self._running and not self._is_stopped:
            with contextlib.suppress(RuntimeError):  # No thread can be started at the end of the program.
                args = [self._session, self._grace, self._waiting_jobs]
                threading.Thread(target=requeue_stranded, args=args, daemon=True).start()
        self._is_stopped = True

    def _waiting_jobs(self) -> list[RunningJob] | None:
        """The jobs that have given up their slot, or None if no handler runs anymore."""
        return [attempt.job for attempt in self._slotless if attempt.job] if self._running else None

    def _release_waiting(self) -> None:
        for attempt in list(self._waiting):
            self._session.abort([attempt.delivery.lease])

    def _loop_blocked(self) -> None:
        """Leaves the tasks to other workers until the loop runs again."""
        leases = self._loop_watch.leases
        self._limited_log.log(
            logging.WARNING,
            "the event loop of the worker for %s is blocked, so the worker takes no tasks until the loop runs again, and "
            "requeues %d that have not started: move blocking calls to `asyncio.to_thread`, or make the handler a plain `def`",
            self._attach.mailbox,
            len(leases) + len(self._waiting),
        )
        self._session.pause(self._attach.attachment)
        self._release_waiting()
        self._session.abort(leases)

    def _expect_on_loop(self, attempt: Attempt, loop: asyncio.AbstractEventLoop) -> None:
        # A result has no type by which a paused attachment could refuse it.
        if attempt.delivery.HasField("task"):
            self._loop_watch.expect(attempt.aborted, attempt.delivery.lease, loop)

    def _drain(self, grace_s: float) -> None:
        session = self._session
        with self._lock:
            self._lock.wait_for(lambda: not self._running, min(grace_s, threading.TIMEOUT_MAX))
            abort_late((attempt.aborted for attempt in self._running), grace_s)
            self._lock.wait_for(lambda: not self._running, CLOSE_ABORT_GRACE_S)
            for attempt in list(self._running):
                session.release(attempt.delivery.lease)
        self._closed.set_result(None)

    def _extend_while_waiting(self, attempt: Attempt) -> None:
        """Keeps the wait for a slot from using up the task's time limit."""
        if attempt in self._waiting:
            self._session.extend(attempt.delivery.lease, 2 * ABORT_GRACE_S)
            self._session.later(ABORT_GRACE_S * 1000, partial(self._extend_while_waiting, attempt))

    def _has_free_slot(self) -> bool:
        # A window of 0 leaves the limit to the broker.
        return not self._attach.window or len(self._running) - len(self._slotless) < self._attach.window

    def _release_slot(self, attempt: Attempt) -> None:
        self._resuming.pop(attempt, None)
        self._slotless.add(attempt)
        self._start_waiting()

    def _acquire_slot(self, attempt: Attempt, resume: Callable[[], None]) -> None:
        self._resuming[attempt] = resume
        self._start_waiting()

    def _start(self, attempt: Attempt) -> None:
        handler, loop = self._handler, self._handler.loop
        attempt.options = handler.options
        # A new context for each task, because threads are reused.
        in_context = contextvars.Context().run
        if handler.on_loop and loop and loop.is_running():
            self._expect_on_loop(attempt, loop)
            call_on_loop(loop, MustRun(in_context, self._run_on_loop, loop, handler, attempt))
        else:
            self._threads.run(partial(in_context, self._run_in_thread, handler.in_thread, attempt))
        self._running.add(attempt)

    def _start_waiting(self) -> None:
        while self._resuming and self._has_free_slot():
            attempt = next(iter(self._resuming))
            self._slotless.remove(attempt)
            self._resuming.pop(attempt)()
        while self._waiting and self._has_free_slot():
            attempt = next(iter(self._waiting))
            self._session.extend(attempt.delivery.lease, 0)
            self._start(attempt)
            del self._waiting[attempt]

    def _aborted(self, attempt: Attempt) -> None:
        with self._lock:
            if attempt in self._waiting:
                del self._waiting[attempt]
                self._session.release(attempt.delivery.lease)
            elif self._loop_watch.forget(attempt.aborted):
                self._session.release(attempt.delivery.lease)
                self._free_slot(attempt)
            elif attempt in self._running and not self._session.closing:
                attempt.timer = start_timer(ABORT_GRACE_S * 1000, self._free_slot, attempt)

    def _free_slot(self, attempt: Attempt) -> None:
        with self._session.link.mutex:
            if attempt.timer:
                attempt.timer.cancel()
            self._running.discard(attempt)
            attempt.job = None
            self._loop_watch.forget(attempt.aborted)
            if attempt in self._slotless:
                self._slotless.remove(attempt)
                self._resuming.pop(attempt, None)
            self._start_waiting()
            self._lock.notify_all()

    def _run_in_thread(self, handler: WrappedHandler, attempt: Attempt) -> None:
        job, span = self._begin(attempt)
        job.run_in(threading.current_thread())
        job.expect_on_loop = partial(self._expect_on_loop, attempt)
        job.claim_start = partial(self._loop_watch.claim, attempt.aborted)

        def run() -> object:
            if has_journal(attempt.delivery):
                job.load_journal()
            if job.holds_for_version():
                return None
            with span.activate():
                returned = handler(job.task, job)
            if has_journal(attempt.delivery):
                run_in_thread(job.admit_return())
            job.note_end(has_returned=True)
            return returned

        self._finish(attempt, job, span, run)

    def _run_on_loop(self, loop: asyncio.AbstractEventLoop, handler: PreparedHandler, attempt: Attempt) -> None:
        if loop.is_closed() or not (on_loop := handler.on_loop):
            # The thread reports that the loop has ended, and requeues the task.
            self._threads.run(partial(contextvars.Context().run, self._run_in_thread, handler.in_thread, attempt))
            return
        job, span = self._begin(attempt)

        async def run() -> object:
            if has_journal(attempt.delivery):
                await self._threads.submit(job.load_journal)
            if job.holds_for_version():
                return None
            self._loop_watch.claim(attempt.aborted)
            with span.activate():
                returned = await cast(Awaitable[object], on_loop(job.task, job))
            if has_journal(attempt.delivery):
                await job.admit_return()
            job.note_end(has_returned=True)
            return returned

        def ended(task: HandlerTask) -> None:
            try:
                outcome = partial(result_of, task, attempt.aborted)
                if job.end() or has_returned_upload(task):
                    # The loop must not wait until the output, the sub-tasks and the result are stored.
                    self._threads.run(partial(self._finish, attempt, job, span, outcome))
                else:
                    self._finish(attempt, job, span, outcome, task)
            except BaseException:
                self._abandon(attempt)
                raise

        task = loop.create_task(contained(run))
        job.run_in(task)
        task.add_done_callback(ended)
        cancel_on_abort(task, attempt.aborted)

    def _begin(self, attempt: Attempt) -> tuple[RunningJob, Span]:
        """Called in the context of the handler."""
        current_abort.set(attempt.aborted)
        delivery = attempt.delivery
        span = Span() if delivery.HasField("result") else self._traces.process(delivery.task, delivery.attempt)
        create_subtasks = partial(self._create_subtasks, attempt, span)
        run_options = partial(self._run_options, attempt, span)
        job = attempt.job = RunningJob(
            self._session,
            delivery,
            attempt.aborted,
            create_subtasks,
            run_options,
            attempt.options.version,
            self._attach.mailbox,
            self._limited_log,
        )
        job_of_context.set(job)
        return job, span

    def _run_options(self, attempt: Attempt, span: Span, job: RunningJob) -> RunOptions:
        return RunOptions(
            self._session,
            self._threads,
            self._traces,
            self._attach.mailbox,
            attempt.delivery,
            attempt.aborted,
            span,
            attempt.options,
            job.task,
            job.version,
            self._grace,
            self._limited_log,
            abandon=partial(self._threads.run, partial(self._finish, attempt, job, span, lambda: None)),
            open_slot=job.open_slot,
            source=self._handler,
        )

    def _create_subtasks(self, attempt: Attempt, span: Span, output: Output) -> Subtasks:
        local = LocalSlot(partial(self._release_slot, attempt), partial(self._acquire_slot, attempt))
        slot = Slot(local, output, attempt.aborted, partial(self._session.is_unthrottled, attempt.delivery.attachment))
        return Subtasks(self._sender, attempt.delivery, attempt.aborted, slot, span)

    def _abandon(self, attempt: Attempt) -> None:
        """Requeues the task without using an attempt."""
        with self._lock:
            self._session.release(attempt.delivery.lease)
            self._free_slot(attempt)
            attempt.aborted.end()

    def _finish(
        self,
        attempt: Attempt,
        job: RunningJob,
        span: Span,
        outcome: Callable[[], object],
        ended: HandlerTask | None = None,
    ) -> None:
        """Settles the task with what `outcome` returns or raises. On an event loop, `ended` has run the handler."""
        try:
            settlement = settlement_of(self._session, self._attach.mailbox, attempt.delivery, job, span, outcome, ended)
        except NeedsThread:
            self._threads.run(partial(self._finish, attempt, job, span, outcome))
            return
        if job.begin_settling():
            self._settle(attempt, job, settlement)

    def _settle(self, attempt: Attempt, job: RunningJob, settlement: session_pb2.Settlement) -> None:
        with self._session.link.mutex:
            job.add_cost_to(settlement)
            self._session.settle(settlement, job.on_exhausted)
            job.break_cycles()
            if self._waiting and settlement.released.hold_mailbox:
                self._release_waiting()
            self._free_slot(attempt)
            attempt.aborted.end()


class AttachedWorker(Worker):
    """A worker, with the members that only its hub uses. Call them with the lock of the session held."""

    @property
    def attach(self) -> session_pb2.Attach:
        return self._attach

    def stop(self) -> None:
        """Like `close`, without waiting for the running handlers or aborting them."""
        self._stop()

    def replace(self, handler: PreparedHandler, attach: session_pb2.Attach) -> None:
        """Replaces the handler and the concurrency for tasks that have not started."""
        self._handler, self._attach = handler, attach
        self._start_waiting()

    def deliver(self, delivery: session_pb2.Delivery, aborted: Aborted) -> None:
        """Runs the handler for a delivery, at once or when a slot is free."""
        aborted.task_id = delivery.task.id or delivery.result.task_id
        attempt = Attempt(delivery, aborted)
        aborted.on_set(partial(self._aborted, attempt))
        if self._has_free_slot():
            self._start(attempt)
        else:
            # The broker does not count aborted handlers, and a delivery may cross with a handler that resumes.
            self._waiting[attempt] = None
            self._extend_while_waiting(attempt)

    def is_filled_by(self, handlers: set[Aborted]) -> bool:
        """Whether the handlers with these signals hold all slots."""
        return not self._has_free_slot() and all(each.aborted in handlers for each in self._running - self._slotless)
