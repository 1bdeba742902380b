"""The state that the calls of one delivery share."""

from collections.abc import Callable, Coroutine, Iterable, Sequence
from concurrent.futures import CancelledError
from dataclasses import dataclass
from functools import partial
from typing import Any

import grpc

from agenthub._base.abort import Aborted
from agenthub._base.errors import HubError, InvalidOutput, StepMisuse, Suspended, late_call
from agenthub._base.event_loops import running_loop
from agenthub._base.futures import HubFuture, running_future
from agenthub._base.grace_period import GracePeriod
from agenthub._base.logs import LimitedLog, log
from agenthub._base.threads import Threads
from agenthub._connection.session import Session
from agenthub._steps.handler_options import HandlerOptions
from agenthub._steps.mistakes import AFTER_RETURN, Mistake
from agenthub._steps.warnings import describe_call
from agenthub._tasks.answers import Input
from agenthub._tasks.messages import Payload, Task
from agenthub._tasks.step_errors import ReplayWarning
from agenthub._tasks.tracing import Span, Traces
from agenthub._workers.contents import checked_content
from agenthub._workers.output import READY, Output, wait_unless_on_loop
from agenthub._workers.slot import Slot
from agenthub._workers.steps.branches import current_branch
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.change_guard import ChangeGuard
from agenthub._workers.steps.earlier_children import EarlierChildren
from agenthub._workers.steps.hold import Hold
from agenthub._workers.steps.idle_parent import IdleParent
from agenthub._workers.steps.idling import Idle, Idling
from agenthub._workers.steps.journal_load import load_journal
from agenthub._workers.steps.lease_calls import LeaseCalls
from agenthub._workers.steps.parent_suspension import SUSPENDED_PARENT_LEVEL, ParentSuspension
from agenthub._workers.steps.pending_call import PendingCall
from agenthub._workers.steps.recorder import Recorder
from agenthub._workers.steps.runners import LoopRunner, Runner, ThreadRunner, run_in_thread
from agenthub._workers.steps.scope import MAX_REFUSALS, Scope, callback_scope, current_scope
from agenthub._workers.steps.step_gate import StepGate
from agenthub._workers.steps.turns import Shared
from agenthub._workers.steps.unwinding import Unwinding, park, suspension_of
from agenthub._workers.steps.wait_ends import WaitEnds
from agenthub.v1 import session_pb2, task_pb2

RESTART = session_pb2.Suspension()
"""Stands for a plain release, after which readers discard the output of a failed try."""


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
    handler: HandlerOptions
    task: Task
    version: int
    """See `Job.version`."""
    grace: GracePeriod
    limited_log: LimitedLog
    abandon: Callable[[], None]
    """Settles the suspended task without waiting for its handler."""
    open_slot: Callable[[], Slot]
    """Call with the lock held."""
    source: object
    """The handler as the worker keeps it. What it refers to outlives the run."""
    scripted_answerers: frozenset[str] | None = None
    """What `agenthub.testing` records in place of a wait's own answerers."""


class Run:
    """One run of a handler that has steps, waits or sub-tasks. The lock of the session guards its state."""

    def __init__(
        self,
        options: RunOptions,
        output: Output,
        delivered: Sequence[Payload | None],
        suspension: session_pb2.Suspension | None,
    ) -> None:
        self.delivery = options.delivery
        self.handler = options.source
        self.traces = options.traces
        self.limited_log = options.limited_log
        self.aborted = options.aborted
        self.threads = options.threads
        self.scripted_answerers = options.scripted_answerers
        self.open_slot = options.open_slot
        self._abandon = options.abandon
        self._session = options.session
        self.link = options.session.link
        self.lock = options.session.link.mutex
        self.calls = LeaseCalls(self.link, options.mailbox, options.delivery, options.aborted)
        self.output = output
        self.delivered = list(delivered)
        """The task, its state and its inputs. An error from parsing one of them is permanent."""
        self.suspension = suspension
        """What the task is settled with, once that is decided."""
        self.release = session_pb2.Released()
        """What the task is settled with after a restart."""
        self.recorder = Recorder(options.session, options.delivery, output, options.version)
        self.policy = options.handler.own_steps(options.delivery.task.max_attempts)
        self.adapter_policy = options.handler.steps
        self.journal = self.recorder.journal
        shared = Shared(self.lock, self.recorder, options.threads.timers, self.note_activity, self.refuse)
        self.changes = ChangeGuard(options.handler, options.task, shared, self.hold)
        self.root = Scope(shared, options.span)
        self.gate = StepGate(shared, options.session, options.grace, self.delivery.lease, self.aborted)
        self.ends = WaitEnds(shared, self.calls, options.threads, self.delivery.task.continuation.journal.event_count)
        self.idling: Idling = Idling(self.root, output, self.ends, options.grace, self._unwind)
        self.parent_suspension = ParentSuspension(
            self.root, output, options.grace, partial(self._may_suspend_parent, options), self._unwind
        )
        self.idle_parent = IdleParent(self.root, self.link, options.threads, options.handler)
        self.children = EarlierChildren(self.link, options.threads, self.delivery)
        self.unwinding: Unwinding | None = None
        """Set once the handler gets `Suspended`."""
        self.has_returned = False
        """Whether the handler has ended normally."""
        self._has_just_returned = False
        # Why the task fails, whatever the handler does.
        self._fatal = ""
        self._loop_runner = LoopRunner(options.threads)
        self._thread_runner = ThreadRunner(options.threads)
        options.aborted.on_set(self._abort)

    def load(self) -> tuple[Input, ...]:
        """Reads the journal, which may block. Returns the answers to the questions of `suspend`."""
        journal, match = load_journal(self.delivery.task.continuation.journal, self.calls)
        self.journal = self.recorder.journal = journal
        if match:
            self.output.keep(match)
        with self.lock:
            self.recorder.write_missing_header()
        self.root.is_muted = "" in self.journal.mark.positions
        self.root.is_replaying = journal.progress_number > 0
        if self.journal.inputs or self.delivery.task.continuation.HasField("state"):
            self.root.continue_from_state()
        self.children.are_due &= not (self.root.omits_calls or journal.progress.has_steps_or_markers)
        if self.journal.has_cost:
            # Otherwise a run that only passes recorded steps would count the estimate of the task again.
            with self.lock:
                self.output.cost.add(0)
        inputs = tuple(Input(each) for each in self.journal.inputs)
        self.delivered += inputs
        return inputs

    def note_activity(self) -> None:
        """Called with the lock held when the handler is not quiet, or the worker begins to stop."""
        self.idling.note_activity()
        self.parent_suspension.note_activity()

    def scope(self) -> Scope:
        """The innermost step of the caller, or else the scope of the handler."""
        scope = current_scope.get()
        return scope if scope and scope.ancestors[-1] is self.root else self.root

    def call_scope(self) -> Scope:
        """Like `scope`, but a request's callback has its own scope for calls."""
        scope, callback = self.scope(), callback_scope.get()
        return callback if callback and callback.ancestors[0] is scope else scope

    def dispatch(self, scope: Scope, description: str, call: Callable[[Runner], Coroutine[Any, Any, object]]) -> Any:
        """In a thread, returns the value of the call. On an event loop, returns a coroutine for it."""
        if running_loop():
            return PendingCall(description, lambda: call(self._loop_runner), scope.unawaited, self.fail)
        return run_in_thread(call(self._thread_runner))

    def admit(self, runner: Runner, scope: Scope, label: tuple[str, str], *, is_recorded: bool) -> bool:
        """Checks a step or a wait, with the lock held. Returns False if the caller must go on to `suspended`."""
        self.check_can_record(runner)
        self.parent_suspension.has_own_calls = True
        if self.unwinding or (scope is self.root and scope.refusals > MAX_REFUSALS):
            return False
        scope.check_not_postponed()
        if scope is self.root and self.suspension is not None and (scope.has_ended or not is_recorded):
            return False
        if scope.has_ended:
            raise self.refusal(scope, label, runner.cancellation)
        return True

    def refusal(self, scope: Scope, label: tuple[str, str], cancellation: type[BaseException]) -> BaseException:
        """The error for a call in a scope that has ended. Called with the lock held."""
        ended = f"the step {scope.name!r}" if scope.id else "the handler"
        message = late_call(describe_call(*label), self.aborted.task_id, ended)
        if not scope.id and self.has_returned and self.suspension is None:
            if scope.forgotten.is_forgotten(current_branch(), label[0], is_prompt=self._has_just_returned):
                self.fail(AFTER_RETURN.format(call=describe_call(*label)))
            elif not scope.forgotten.is_known(current_branch()):
                # A cancellation ends an asyncio task, or the function of a thread pool, without a word.
                log.warning("%s", message)
        if not scope.id or scope.is_cancelled:
            return cancellation(message)
        return HubError(message, grpc.StatusCode.FAILED_PRECONDITION)

    async def block(self, runner: Runner, scope: Scope, call: Call, wait_id: str = "") -> None:
        """Returns when an open wait has ended. Without one, the call waits for the end of the run."""
        with self.lock:
            self.check_can_wait(runner, scope)
            if self.journal.has_ended(wait_id):
                return
            blocked = call.blocked = running_future()
            call.wait_id = wait_id
            if wait_id:
                self.ends.add(call)
                # A single sleep always suspends the task.
                if call.is_concurrent or not self.journal.wait_records.by_id[wait_id].is_timer:
                    self.ends.poll()
            self.idling.note_activity()
        try:
            await runner.wait(blocked)
        finally:
            with self.lock:
                call.blocked = None
                if self.ends.waiting.get(wait_id) is call:
                    del self.ends.waiting[wait_id]

    @property
    def has_budget(self) -> bool:
        """Whether the task has a budget, or shares that of its tree."""
        task = self.delivery.task
        return task.budget > 0 or (task.HasField("parent") and not task.parent.detached and not task.parent.no_budget)

    def may_limit_cost(self) -> bool:
        """Whether a budget or a throttle may apply, so that a step must reserve its estimate."""
        return self.has_budget or not self._session.is_unthrottled(self.delivery.attachment)

    @property
    def has_fatal_error(self) -> bool:
        return bool(self._fatal)

    @property
    def can_record(self) -> bool:
        return not (self.aborted.is_set() or self._fatal or self.output.has_failed)

    def check_can_record(self, runner: Runner) -> None:
        """Raises if the outcome of a step would be lost. A cancellation also ends a loop that catches errors."""
        if not self.can_record:
            raise runner.cancellation("the task was aborted" if self.aborted.is_set() else "the task has failed")

    def check_can_wait(self, runner: Runner, scope: Scope) -> None:
        self.check_can_record(runner)
        self.recorder.check_not_held()
        if scope.is_abandoned:
            raise scope.lose_wait(runner.cancellation)

    def check_not_suspended(self) -> None:
        """A handler that has caught the signal of a wait lacks the answer, so its calls must have no effect."""
        if self.unwinding:
            with self.lock:
                may_end = self.unwinding.note_call()
            if not may_end and not running_loop():
                run_in_thread(park())
            raise Suspended

    def note_signal(self) -> None:
        """Called in a branch that gets `Suspended`."""
        if self.unwinding:
            with self.lock:
                self.unwinding.note_signal()

    def note_return(self, scope: Scope) -> None:
        """Called when the handler or the function of a step has returned normally."""
        if scope.id and scope.has_calls and self.suspension is None and not scope.is_abandoned:
            with self.lock:
                scope.note_return()
        if scope is self.root and (loop := running_loop()):
            self._has_just_returned = True
            loop.call_soon(setattr, self, "_has_just_returned", False)
        if self.unwinding:
            with self.lock:
                self.unwinding.note_progress(scope.owner)
        if scope.has_calls:
            scope.catch_up.has_returned = True

    def is_early_return(self, scope: Scope) -> bool:
        """Whether a function that has returned must pass `admit_early_return`."""
        if not (self.journal.progress_number or (scope.id and scope.id in self.journal.progress.recorded)):
            return False
        with self.lock:
            has_outcome = self.suspension is None and self.can_record and not (self.unwinding or self.recorder.hold)
            return has_outcome and not scope.is_abandoned and scope.is_behind

    async def admit_return(self) -> None:
        """Called on an event loop or, with `run_in_thread`, in a thread, when the handler has returned."""
        if self.is_early_return(self.root):
            await self.admit_early_return(self._loop_runner if running_loop() else self._thread_runner, self.root)

    async def admit_early_return(self, runner: Runner, scope: Scope) -> None:
        """Precedes the end of a function that has returned. Its other branches may still repeat their calls."""
        due = await self.changes.blocker_of(runner, scope, lambda: scope.catch_up.due.blocker())
        if not due or scope.is_abandoned:
            return
        function = describe_call("step", scope.name) if scope.id else "the handler"
        change = f"{function} has returned without repeating {due.describe()}"
        if scope.id and self.changes.holds():
            # Each trial run of a held task would repeat the effects of the function.
            raise self.fail(f"{change}; replay the task with a worker that makes the recorded calls")
        self.changes.diverge(scope, change)

    def fail(self, message: str) -> StepMisuse:
        """Returns an error that fails the task even if the handler catches it, so that no paid call is repeated."""
        self._fatal = self._fatal or message
        return StepMisuse(message)

    def refuse(self, mistake: Mistake) -> bool:
        """Raises like `fail`, or treats a recorded call as a change. Then returns whether the task is held."""
        if not mistake.is_recorded:
            raise self.fail(mistake.message)
        return self.changes.report(mistake.message, 'nothing is lost, so start a corrected worker (see "Held tasks")')

    def check_loose_ends(self, scope: Scope, of_subtasks: Iterable[Mistake] = ()) -> None:
        """Called without the lock when a function has returned, and its steps have ended. Raises like `refuse`."""
        if not scope.has_calls and not of_subtasks:
            return
        self.check_awaited(scope)
        with self.lock:
            found = [*(scope.forgotten.mistakes(scope.is_skipped) if scope.has_calls else ()), *of_subtasks]
        for mistake in found:
            # Each trial run of a held task would repeat the effects of a step's function.
            self.refuse(mistake._replace(is_recorded=False) if scope.id and self.changes.holds() else mistake)

    def check_awaited(self, scope: Scope) -> None:
        for call in list(scope.unawaited.values()):
            raise self.fail(f"{call} was never awaited, so it has not run: in a coroutine, put `await` before it")

    async def suspended(self, runner: Runner) -> Suspended:
        """The signal that ends the handler. It follows the running steps, which a task group would otherwise cancel."""
        if not self.unwinding:
            await self.until_idle(runner, self.root)
            with self.lock:
                self._unwind(Idle())
        else:
            with self.lock:
                may_end = self.unwinding.note_call()
            if not may_end:
                await park()
        return Suspended()

    async def until_idle(self, runner: Runner, scope: Scope) -> None:
        """Waits for the steps inside the scope. An abort ends the wait of the handler's scope."""
        if not scope.is_idle:
            with self.lock:
                idle = READY if self.aborted.is_set() else scope.idle()
            await runner.wait(idle)

    def suspend(self, suspension: session_pb2.Suspension) -> None:
        """Takes the suspension of `Job.suspend`. Raises StepMisuse inside a step."""
        if (scope := self.scope()) is not self.root:
            raise StepMisuse(
                f"`suspend` is called inside the step {scope.name!r}, which can't be suspended: "
                "return from the step, and make the call in the handler"
            )
        with self.lock:
            if self.suspension is None:
                self.suspension = suspension
            if self.root.has_calls:
                # The cancellations in a task group are no outcomes.
                self.root.turns.close()

    def hold(self, warning: ReplayWarning, reason: str | None = None) -> None:
        """Ends the run without another call or outcome, whatever the handler does. Running steps finish first."""
        with self.lock:
            if self.recorder.hold:
                return
            self.recorder.warn(warning)
            hold = self.recorder.hold = Hold(reason or warning.message)
            self._end_waits(Suspended)
            self.gate.when_idle(partial(self._unwind_held, hold))

    def emit(self, chunk: object) -> HubFuture[None]:
        """Like `Job.emit`."""
        content = checked_content(self.link, chunk, "chunk")
        self.link.check_process()
        self.check_not_suspended()
        with self.lock:
            scope = self.scope().live
            if scope.drops_chunk():
                return READY
            if scope.is_cancelled:
                raise CancelledError(f"the step {scope.name!r} was cancelled, so it takes no more output")
            self.output.check_open("emit()")
            content.step = scope.id
            room = self.output.add_chunk(content)
            scope.count_chunks(1)
            self.note_activity()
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
        """Refuses further calls of the handler. Returns whether `finish` has to wait or to write."""
        with self.lock:
            root = self.root
            if root.has_calls and not root.has_ended:
                root.note_return()
            root.close()
            self.idling.stop()
            self.idle_parent.stop()
            self.parent_suspension.stop()
            self.ends.on_end = None
            if self.unwinding:
                self.unwinding.end()
            return not root.is_idle or (root.has_calls and bool(root.failures.all))

    def finish(self, error: BaseException | None) -> None:
        """Waits for the running steps, so that no paid call is lost. `error` has ended the handler."""
        self.end()
        root = self.root
        if not self.unwinding:
            run_in_thread(self.until_idle(self._thread_runner, root))
        if self.gate.blocks_step_in(root):
            raise CancelledError("the task was aborted")
        if self._fatal:
            raise StepMisuse(self._fatal)
        if self.recorder.hold:
            return
        postponement = None if self.release.outage else root.postponement_at(error)
        if postponement:
            with self.lock:
                root.discard_failures(postponement)
            raise postponement
        if error is not None and root.has_calls:
            with self.lock:
                root.discard_failures(error)
        elif self.idling.restarts:
            self.suspension = RESTART
        if isinstance(error, InvalidOutput) and self.suspension is None:
            # A forgotten `await` also makes a result invalid.
            self.check_awaited(root)
        elif self.idling.lost_timeout and self.suspension is not None and not self.suspension.idle.event.quiet_ms:
            # Otherwise the handler was still working, so the timeout may surround only that work.
            self.refuse(self.idling.lost_timeout)

    def _may_suspend_parent(self, options: RunOptions) -> bool:
        # The time limit would no longer cover the wait. A test of handlers replays at each request by itself.
        if self.delivery.task.max_run_ms or self.scripted_answerers is not None:
            return False
        if self.idling.work or self.suspension is not None or not self.can_record:
            return False
        return options.handler.on_change == "hold" and self.link.cluster_level >= SUSPENDED_PARENT_LEVEL

    def _unwind(self, idle: Idle) -> None:
        self.parent_suspension.stop()
        # The waits may need the effect of the postponed step, and a question would commit its output.
        if postponed := next((each for each in self.root.with_inner() if each.postponement), None):
            self.root.postponement, self.suspension = postponed.postponement, RESTART
            self.root.refusals += 1
        if self.suspension is None:
            self.suspension = RESTART if self.idling.restarts else suspension_of(idle)
        if idle.waits or not self.unwinding:
            self.unwinding = Unwinding(self.root, idle, self.suspension, self._abandon)
            self.unwinding.begin()
            if idle.is_aside:
                self.ends.on_end = self.unwinding.note_wait_end

    def _unwind_held(self, hold: Hold) -> None:
        calls = [call for scope in self.root.with_inner() for call in scope.pending()]
        idle = Idle(is_aside=not self.root.has_ended)
        for call in calls:
            (idle.requests if call.is_subtask else idle.waits).append(call)
        self.unwinding = Unwinding(self.root, idle, RESTART, self._abandon)
        self.unwinding.begin()
        hold.unwinds.set_result(None)

    def _abort(self) -> None:
        with self.lock:
            self.root.release_waiters()
            self._end_waits(partial(CancelledError, "the task was aborted"))

    def _end_waits(self, error: Callable[[], BaseException]) -> None:
        self.idling.stop()
        self.idle_parent.stop()
        self.parent_suspension.stop()
        self.ends.on_end = None
        self.ends.waiting.clear()
        for scope in self.root.with_inner():
            if scope.has_calls:
                scope.catch_up.end(error)
                scope.turns.close()
            for call in scope.pending():
                call.unblock(error())
