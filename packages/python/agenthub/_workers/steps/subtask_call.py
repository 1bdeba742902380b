"""Gives the outcome of a request or a publish its place in the order of its scope."""

import asyncio
import contextlib
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError
from functools import partial
from typing import Any

from agenthub._base.errors import is_unknown_subtask
from agenthub._base.event_loops import running_loop
from agenthub._base.futures import HubFuture, on_done, running_future
from agenthub._requests.open_questions import identity_of
from agenthub._steps.ids import StepIds
from agenthub._steps.order import CANCELLED, LIVE, Kind
from agenthub._steps.progress import RecordedCall
from agenthub._steps.scope_failures import Failure
from agenthub._tasks.events import QuestionEvent
from agenthub._tasks.messages import Result, TaskFailedError
from agenthub._workers.output import READY
from agenthub._workers.steps import handing
from agenthub._workers.steps.branches import current_branch
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.inspection import timeouts_of
from agenthub._workers.steps.outcomes import MESSAGE_BYTES, shortened
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.scope import Scope, callback_scope
from agenthub.v1 import stream_pb2, task_pb2


class SubtaskCall:
    """Created with the lock of the session held. The methods take that lock themselves."""

    on_observed: "Callable[[SubtaskCall], None] | None" = None
    """Set until the handler uses the future of the call."""
    _turn: HubFuture[None] | None = None
    _is_handed = False
    _has_timeout = False
    # The call that blocks this one, unless the broker has its sub-task.
    _due: RecordedCall | None = None

    def __init__(self, run: Run, scope: Scope, kind: Kind, name: str, child: task_pb2.Task, key: str) -> None:
        self._run, self._scope, self._child = run, scope, child
        self.is_detached = child.parent.detached
        label = "cleanup" if child.parent.cleanup_on else kind, child.to
        self.call = Call(scope.ids.next(kind, name), kind, name, label, key)
        self._recorded = recorded = run.journal.steps.get(self.call.id)
        self.call.record_number = recorded.number if recorded else 0
        self._sleeps_before = scope.ids.sleeps
        self._timeout_id = ""
        run.parent_suspension.note_subtask(scope, self.call)
        scope.enter(self.call, recorded, self._sleeps_before)

    @property
    def is_held(self) -> bool:
        return self._run.recorder.hold is not None

    @property
    def is_skipped(self) -> bool:
        """Whether the error of another call may have kept the handler from awaiting this one."""
        return self._scope.is_skipped(self.call)

    def is_inside(self, scope: Scope) -> bool:
        return scope is self._scope or scope in self._scope.ancestors

    def observe(self) -> None:
        """Called when the future is awaited, read or cancelled. That no longer counts when the caller's scope has ended."""
        if self.on_observed and not self._run.scope().has_ended:
            with self._run.lock:
                on_observed, self.on_observed = self.on_observed, None
                if on_observed is not None:
                    on_observed(self)
                    if self.call.has_failed:
                        self._scope.note_error(self.call)

    def observe_in_task(self) -> None:
        """Like `observe`, for an `await`. The asyncio task may be one that the handler forgets."""
        self.observe()
        branch = current_branch()
        if self._run.scope() is self._scope and branch is not self._scope.owner and not self.is_detached:
            with self._run.lock:
                self._scope.forgotten.note_call(self.call, branch)

    def admit(self, stored: HubFuture[None]) -> HubFuture[None]:
        """Called when the child has its id. The future is done when the child may be sent, and not before `stored`.

        The journal of an earlier SDK has no markers, so only the broker can tell whether a sub-task is new.
        """
        call, child, children = self.call, self._child, self._run.children
        with self._run.lock:
            children.called(child)
            self._scope.catch_up.note_progress()
            call.is_gated |= call.must_exist and not call.is_known
            may_repeat = children.are_due and not (call.key or child.parent.cleanup_on or child.HasField("payload_ref"))
            if call.is_gated or may_repeat:
                children.look_up()
            lookup, was_gated = children.lookup or READY, call.is_gated
            if lookup.done() and not (self.is_held or was_gated or may_repeat):
                # After `stored`, so that a discard of an earlier error also removes the marker.
                on_done(stored, lambda _: self._mark())
                return stored
            may_send = running_future()

            def blocker() -> RecordedCall | None:
                if child.id in children.ids:
                    return None
                if call.must_exist:
                    return RecordedCall(self._scope.id, "step", self._scope.name, "", None) if was_gated else None
                due = self._scope.catch_up.due.blocker(call.key) if was_gated else None
                return due or (children.blocker(child) if may_repeat else None)

            def wait(_: object) -> None:
                with self._run.lock:
                    call.is_gated = blocker() is not None
                    decision: HubFuture[Any] = self._scope.catch_up.wait(blocker) if call.is_gated else READY
                    on_done(decision, lambda _: on_done(stored, lambda _: decide(decision)))

            def decide(decision: HubFuture[Any]) -> None:
                error = decision.exception() or stored.exception()
                if self.is_held or error:
                    may_send.set_exception(error if error and not self.is_held else CancelledError("the task is held"))
                elif due := decision.result():
                    # `on_change` must not run with the lock.
                    self._run.threads.run(partial(self._send_if_exists, due, may_send))
                else:
                    call.is_gated = False
                    self._mark()
                    may_send.set_result(None)

            on_done(lookup, wait)
            return may_send

    def _send_if_exists(self, due: RecordedCall, may_send: HubFuture[None]) -> None:
        self._due, self._child.parent.only_if_exists = due, self._run.changes.holds()
        may_send.set_result(None)

    def _mark(self) -> None:
        call = self.call
        with self._run.lock:
            is_marked = call.id in self._run.journal.progress.recorded.get(self._scope.id, ())
            lacks_id = self._child.HasField("payload_ref") and not call.key
            if not (is_marked or lacks_id or call.must_exist or self._scope.is_callback):
                self._run.recorder.mark(call.id, *call.label, call.key)

    def note_answer(self, error: BaseException | None, duplicate: bool | None = None) -> None:
        """Takes the broker's answer to the publish before the handler does, and before the task is settled."""
        changes, is_refused = self._run.changes, is_unknown_subtask(error)
        with self._run.lock:
            self.call.has_failed |= error is not None and not isinstance(error, CancelledError)
            self.call.is_known |= duplicate is True
            if (due := self._due) and (error or duplicate is not None):
                if is_refused or (duplicate is False and not changes.holds()):
                    changes.diverged(self._scope, self.call, due)
                self._due, self.call.is_gated = None, False
                if not error:
                    self._mark()

    def recorded_error(self) -> Exception | None:
        """The error that an earlier run has got for this request."""
        if not (recorded := self._recorded) or not recorded.error:
            return None
        if not recorded.result:
            return TimeoutError(recorded.error.message)
        result = task_pb2.Result.FromString(task_pb2.Content.FromString(recorded.result).data)
        error = TaskFailedError(Result(result, self._run.link))
        error.is_from_earlier_attempt = self._run.delivery.attempt > 1
        return error

    @contextlib.contextmanager
    def capturing_callbacks(self, *, share_ids: bool) -> Iterator[None]:
        """Surrounds the code that copies the context for `on_question` and `on_progress`."""
        with self._run.lock:
            self.call.needs_worker = True
            token = callback_scope.set(self._scope.for_callbacks(self.call, share_ids=share_ids))
        try:
            yield
        finally:
            callback_scope.reset(token)

    def begin_question(self, question: QuestionEvent) -> None:
        """Called before `on_question`. Later runs skip answered questions, so each question counts its own calls."""
        # In replay version 1, those calls are counted together with the calls of the scope around them.
        if (scope := callback_scope.get()) and not self._run.recorder.began_in_version_1:
            scope.ids = StepIds(scope.id, ("question", f"{self.call.name}/{identity_of(question)}"))

    def accept(self, child: task_pb2.Task) -> None:
        """Called when the broker has answered the publish."""
        with self._run.lock:
            self.call.name, self.call.has_started = child.id, True
            self._run.note_activity()
            self._run.idle_parent.start()

    def end(self, error: BaseException | None, complete: Callable[[], None]) -> None:
        """Calls `complete` with the lock held when the handler may get the outcome."""
        scope, call = self._scope, self.call
        with self._run.lock:
            self.note_answer(error)
            if call.has_failed and not self.on_observed:
                scope.note_error(call)
            if call.rank is not None:
                return
            if error and not self.is_held and not self._recorded and not isinstance(error, TaskFailedError):
                call.rank, self._is_handed = LIVE, True
                complete()
                scope.drop(call, error)
            else:
                scope.turns.offer(call, call.record_number or LIVE, partial(self._hand_over, call, error, complete))

    def cancel(self, cancellation: BaseException | None = None) -> HubFuture[None]:
        """Makes a cancellation the outcome. The future is done when its turn has come."""
        with self._run.lock:
            if self.call.is_gated and not self._is_handed and not self.is_held:
                self.call.rank, self._is_handed = CANCELLED, True
                self._scope.drop(self.call, CancelledError())
            if not self._is_handed and (cancellation or not self._turn):
                handing.cancel(self._scope, self.call, cancellation or CancelledError())
            if not self._turn:
                self._turn = running_future()
                done = partial(self._turn.set_result, None)
                if self._is_handed:
                    done()
                else:
                    self._scope.turns.offer(self.call, CANCELLED, partial(self._hand_over, self.call, None, done))
            return self._turn

    def postpones(self, cancellation: asyncio.CancelledError) -> bool:
        return handing.postpone(self._scope, self.call, cancellation)

    def due_cancellation(self) -> BaseException | None:
        return handing.due_cancellation(self._scope, self.call) if self._scope.postponed_cancellations else None

    def note_signal(self) -> None:
        self._run.note_signal()

    @contextlib.contextmanager
    def blocking(self, *, has_timeout: bool) -> Iterator[None]:
        """Surrounds the wait of a thread for the outcome."""
        turns, call = self._scope.turns, self.call
        needs_worker, branch = call.needs_worker, current_branch()
        with self._run.lock:
            call.needs_worker |= has_timeout
            self._has_timeout |= has_timeout
            if not self._is_handed and (running_loop() or threading.current_thread() is call.branch):
                turns.awaited = call
            call.waiter = branch
            turns.end_pause(branch)
        try:
            yield
        finally:
            with self._run.lock:
                call.needs_worker, call.waiter = needs_worker, None
                turns.note_wake_up(branch)
                if turns.awaited is call:
                    turns.awaited = None

    def has_timed_out_before(self) -> bool:
        """Whether the next wait of a thread with a timeout has timed out in an earlier run."""
        with self._run.lock:
            self._timeout_id = self._timeout_id or self._scope.ids.next("timeout", self.call.id)
            return self._scope.turns.order.has_entry(self._timeout_id)

    def time_out(self, error: TimeoutError) -> bool:
        """Records the end of such a wait as a cancelled call, and blocks until its turn.

        Returns False if the handler must get the outcome of the request instead.
        """
        scope, turn = self._scope, running_future()
        with self._run.lock:
            has_ended = self.call.rank is not None or (self.call.entry and not self.call.was_cancelled)
            if self.is_held or (has_ended and not self.has_timed_out_before()):
                return False
            if scope.turns.is_closed:
                return True
            call, self._timeout_id = Call(self._timeout_id, "request", "", self.call.label), ""
            scope.enter(call)
            call.is_gated = False
            handing.cancel(scope, call, error)
            scope.turns.offer(call, CANCELLED, partial(self._hand_over, call, None, partial(turn.set_result, None)))
        turn.result()
        if self._run.recorder.loses_entries:
            raise CancelledError("the task was aborted, or has failed")
        return True

    def _hand_over(self, call: Call, error: BaseException | None, complete: Callable[[], None]) -> None:
        scope, run = self._scope, self._run
        self._is_handed |= call is self.call
        if hold := run.recorder.hold:
            on_done(hold.unwinds, lambda _: complete())
            return
        if error and not scope.turns.is_closed:
            if isinstance(error, TaskFailedError) and not self._recorded:
                self._record(error)
            was_handled = self._recorded is not None and call.id != run.journal.last_id
            call.failure = Failure("subtask", call.id, error, "request", was_handled=was_handled)
        if run.recorder.has_begun and not call.is_concurrent:
            # With an entry, the outcome wins over a timeout that is shorter in a later run.
            call.is_concurrent = self._has_timeout or next(timeouts_of(call.branch), None) is not None
        if (callbacks := scope.inner.get(call.id)) and not callbacks.pending():
            del scope.inner[call.id]
        scope.hand_over(call)

        def resume(_: object = None) -> None:
            if call.interrupt and call.rank != CANCELLED and call.is_concurrent and run.recorder.loses_entries:
                call.interrupt(CancelledError("the task was aborted, or has failed"))
            else:
                complete()
            scope.resume(call)

        # The function of a step has effects of its own.
        if scope.id:
            on_done(run.recorder.stored, resume)
        else:
            resume()

    def _record(self, error: TaskFailedError) -> None:
        step = stream_pb2.Step(
            id=self.call.id,
            name="request",
            key=error.result.task_id,
            state=stream_pb2.STEP_STATE_FAILED,
            error=stream_pb2.StepError(type="TaskFailedError", message=shortened(str(error), MESSAGE_BYTES)),
            concurrent=self.call.is_concurrent,
            sleeps_before=self._sleeps_before,
            subtask=True,
        )
        result = task_pb2.Content(data=error.result.fields.SerializeToString())
        self._run.recorder.failed_request(step, result.SerializeToString())
