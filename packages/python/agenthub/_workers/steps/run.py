"""The state that the steps and the waits of one delivery share."""

import contextlib
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import CancelledError
from dataclasses import dataclass
from typing import Any

from agenthub._base.abort import Aborted
from agenthub._base.errors import HubError, InvalidOutput, PermanentError, StepMisuse, Suspended
from agenthub._base.event_loops import running_loop
from agenthub._base.futures import HubFuture
from agenthub._base.threads import Threads
from agenthub._connection.session import Session
from agenthub._steps.journal import Journal, fold
from agenthub._tasks.content import Content
from agenthub._tasks.messages import Payload
from agenthub._tasks.tracing import Span, Traces
from agenthub._workers.contents import checked_content
from agenthub._workers.output import READY, Output, wait_unless_on_loop
from agenthub._workers.steps.lease_calls import LeaseCalls
from agenthub._workers.steps.pending_call import PendingCall
from agenthub._workers.steps.runners import LoopRunner, Runner, ThreadRunner, run_in_thread
from agenthub._workers.steps.scope import Scope, current_scope
from agenthub.v1 import session_pb2, task_pb2


@dataclass(frozen=True, slots=True)
class RunOptions:
    """What the worker gives to a `Run`."""

    session: Session
    threads: Threads
    traces: Traces
    mailbox: str
    """The mailbox that the worker is attached to."""
    delivery: session_pb2.Delivery
    aborted: Aborted
    span: Span


class Run:
    """One run of a handler that has steps. The lock of the session guards its state."""

    def __init__(
        self,
        options: RunOptions,
        output: Output,
        delivered: Sequence[Payload | None],
        suspension: session_pb2.Suspension | None,
    ) -> None:
        self.delivery = options.delivery
        self.traces = options.traces
        self.aborted = options.aborted
        self._session = options.session
        self.link = options.session.link
        self.lock = options.session.lock
        self.calls = LeaseCalls(self.link, options.mailbox, options.delivery, options.aborted)
        self.output = output
        self.delivered = list(delivered)
        """The task, its state and its inputs. An error from parsing one of them is permanent."""
        self.suspension = suspension
        """The first wait that the journal lacks, or the first call of `suspend`."""
        self.journal = Journal()
        self._root = Scope(options.span)
        # Why the task fails, whatever the handler does.
        self._fatal = ""
        # Whether the handler has got the signal of a wait.
        self._is_suspended = False
        self._loop_runner = LoopRunner(options.threads)
        options.aborted.on_set(self._stop_waiting)

    def load(self) -> tuple[Content, ...]:
        """Reads the journal, which may block. Returns the answers to the questions of `suspend`."""
        self.journal = fold(self.calls.journal_events(), self.delivery.task.continuation.journal.continues_attempt)
        if self.journal.has_cost:
            # Otherwise a run that only passes recorded steps would count the estimate of the task again.
            with self.lock:
                self.output.cost.add(0)
        inputs = tuple(Content(each.content) for each in self.journal.inputs)
        self.delivered += inputs
        return inputs

    def scope(self) -> Scope:
        """The innermost step of the caller, or else the scope of the handler."""
        scope = current_scope.get()
        return scope if scope and scope.ancestors[-1] is self._root else self._root

    def handler_scope(self, call: str) -> Scope:
        """The scope for a call that suspends the task. Raises StepMisuse inside a step."""
        if (scope := self.scope()) is not self._root:
            raise StepMisuse(
                f"{call} is called inside the step {scope.name!r}, which can't be suspended: "
                "return from the step, and make the call in the handler"
            )
        return scope

    def dispatch(self, scope: Scope, description: str, call: Callable[[Runner], Coroutine[Any, Any, object]]) -> Any:
        """In a thread, returns the value of the call. On an event loop, returns a coroutine for it."""
        if running_loop():
            return PendingCall(description, lambda: call(self._loop_runner), scope.unawaited)
        return run_in_thread(call(ThreadRunner()))

    def admit(self, runner: Runner, scope: Scope, step_id: str, *, is_recorded: bool) -> bool:
        """Begins a step or a wait, with the lock held. Returns False if the caller must go on to `suspended`."""
        self.check_can_record(runner)
        if scope is self._root and self.suspension is not None and (scope.has_ended or not is_recorded):
            return False
        if scope.has_ended:
            ended = f"the step {scope.name!r}" if scope.id else "the handler"
            raise runner.cancellation(f"{ended} has ended, so it begins no more steps")
        if not is_recorded:
            try:
                self.link.require_journals("steps")
            except HubError as error:
                raise StepMisuse(str(error)) from None
        if not is_recorded or step_id in self.journal.muted_until:
            self.journal.muted_until.clear()
        scope.begin_call()
        return True

    def may_limit_cost(self) -> bool:
        """Whether a budget or a throttle may apply, so that a step must reserve its estimate."""
        task = self.delivery.task
        shares_budget = task.HasField("parent") and not task.parent.detached and not task.parent.no_budget
        return task.budget > 0 or shares_budget or not self._session.is_unthrottled(self.delivery.attachment)

    def check_can_record(self, runner: Runner) -> None:
        """Raises if the outcome of a step would be lost. A cancellation also ends a loop that catches errors."""
        if self.aborted.is_set():
            raise runner.cancellation("the task was aborted")
        if self._fatal or self.output.has_failed:
            raise runner.cancellation("the task has failed")

    def check_not_suspended(self) -> None:
        """A handler that has caught the signal of a wait lacks the answer, so its calls must have no effect."""
        if self._is_suspended:
            raise Suspended

    def fail(self, message: str) -> StepMisuse:
        """Returns an error that fails the task even if the handler catches it, so that no paid call is repeated."""
        self._fatal = self._fatal or message
        return StepMisuse(message)

    async def suspended(self, runner: Runner) -> Suspended:
        """The signal that ends the handler. It follows the running steps, which a task group would otherwise cancel."""
        await self.until_idle(runner, self._root)
        self._is_suspended = True
        return Suspended()

    async def until_idle(self, runner: Runner, scope: Scope) -> None:
        """Waits for the steps inside the scope. An abort ends the wait of the handler's scope."""
        if not scope.is_idle:
            with self.lock:
                idle = READY if self.aborted.is_set() else scope.idle()
            await runner.wait(idle)

    def suspend(self, suspension: session_pb2.Suspension) -> None:
        """Takes the suspension of `Job.suspend`."""
        self.handler_scope("`suspend`")
        with self.lock:
            if self.suspension is None:
                self.suspension = suspension

    def emit(self, chunk: object) -> HubFuture[None]:
        """Like `Job.emit`."""
        content = checked_content(self.link, chunk, "chunk")
        self.link.check_process()
        self.check_not_suspended()
        with self.lock:
            if (scope := self.scope().live) is self._root:
                room = READY if self.journal.muted_until else self.output.add_chunk(content)
            elif scope.is_cancelled:
                raise CancelledError(f"the step {scope.name!r} was cancelled, so it takes no more output")
            else:
                content.step = scope.id
                room = self.output.add_chunk(content)
                scope.count_chunks(1)
        return wait_unless_on_loop(room)

    def repeat(self, scope: Scope, chunks: Sequence[task_pb2.Content]) -> HubFuture[None]:
        """Emits the chunks of a recorded step again, with the lock held. The future is done when there is room."""
        room = READY
        for chunk in chunks:
            chunk.repeated = True
            room = self.output.add_chunk(chunk)
        scope.count_chunks(len(chunks))
        return room

    def end(self) -> bool:
        """Refuses further steps of the handler. Returns whether `finish` has to wait or to write."""
        with self.lock:
            self._root.has_ended = True
            return self._root.has_work

    def finish(self, error: BaseException | None) -> None:
        """Waits for the running steps, so that no paid call is lost. `error` has ended the handler."""
        self.end()
        run_in_thread(self.until_idle(ThreadRunner(), self._root))
        # `Output.finish` reports why a write has failed.
        with self.lock, contextlib.suppress(CancelledError, PermanentError):
            for step in self._root.take_discards(None if self._fatal else error):
                self.output.add_step(step)
        if self._fatal:
            raise StepMisuse(self._fatal)
        # A forgotten `await` also makes a result invalid.
        if (error is None or isinstance(error, InvalidOutput)) and self.suspension is None:
            self._root.check_awaited()

    def _stop_waiting(self) -> None:
        with self.lock:
            self._root.release_waiters()
