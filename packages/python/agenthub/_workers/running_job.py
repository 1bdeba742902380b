"""A job, as its worker sees it."""

import asyncio
import concurrent.futures
from collections.abc import Callable

from agenthub._base.abort import Aborted
from agenthub._base.event_loops import running_loop
from agenthub._base.logs import LimitedLog
from agenthub._connection.session import Session
from agenthub._steps import warnings
from agenthub._steps.outages import EscapedOutage
from agenthub._steps.service_errors import is_refusal
from agenthub._steps.version_1 import CONTINUED_LEVEL
from agenthub._workers.job import Job
from agenthub._workers.output import Output
from agenthub._workers.slot import Slot
from agenthub._workers.steps.branches import Branch
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.run import RESTART, RunOptions
from agenthub._workers.steps.step import Step
from agenthub._workers.subtasks import Subtasks
from agenthub.v1 import session_pb2

# How long a settlement waits until the last warning is stored, in seconds.
WARNINGS_S = 2


class RunningJob(Job):
    """A job, with the members that only its worker uses."""

    on_exhausted: Callable[[], None] | None = None
    """Set from a retryable failure until its settlement. See `Item.on_exhausted`."""
    expect_on_loop: Callable[[asyncio.AbstractEventLoop], None]
    claim_start: Callable[[], None]
    """These two are set if the handler is called in a thread, and may return a coroutine. See `LoopWatch`."""
    _is_settling = False

    def __init__(
        self,
        session: Session,
        delivery: session_pb2.Delivery,
        aborted: Aborted,
        create_subtasks: Callable[[Output], Subtasks],
        run_options: Callable[["RunningJob"], RunOptions],
        worker_version: int,
        mailbox: str,
        limited_log: LimitedLog,
    ) -> None:
        super().__init__(session, delivery, aborted, create_subtasks)
        self.mailbox, self.limited_log = mailbox, limited_log
        self._run_options = run_options
        self._output.cost.is_sent_early = self._is_task
        continuation = delivery.task.continuation
        self._is_new = not (continuation.HasField("journal") or self.state is not None or self.inputs)
        has_version_1 = continuation.HasField("journal") and not continuation.journal.HasField("header")
        self._awaits_level = has_version_1 and session.link.cluster_level < CONTINUED_LEVEL
        self._worker_version = worker_version
        self.version = worker_version if self._is_new else continuation.journal.header.handler_version

    def open_slot(self) -> Slot:
        """The handler's slot. Call with the lock of the session held."""
        return self._lazy_subtasks().slot

    @property
    def signal(self) -> Aborted:
        """Like `aborted`, without recording that the handler has read it."""
        return self._aborted

    @property
    def has_earlier_run(self) -> bool:
        """Whether the task has failed an attempt, or has stored something."""
        return self.attempt > 1 or not self._is_new

    @property
    def suspension(self) -> session_pb2.Suspension | None:
        """The question or the sleep, if the handler has suspended its task."""
        if not self._run:
            return self._suspension
        return RESTART if self.is_held else self._run.suspension

    @property
    def is_held(self) -> bool:
        return self._run is not None and self._run.recorder.hold is not None

    @property
    def release(self) -> session_pb2.Released:
        """What the task is settled with after a restart or a hold."""
        run = self._open_run()
        return (run.recorder.hold or run).release

    @property
    def outage(self) -> EscapedOutage | None:
        """The outage that has ended the handler, if any."""
        return self._run.root.outage if self._run else None

    @property
    def is_compensated(self) -> bool:
        """See `Scope.is_compensated`."""
        return self._run is not None and self._run.root.is_compensated

    def add_cost_to(self, settlement: session_pb2.Settlement) -> None:
        """Call with the lock of the session held."""
        cost = self._output.cost
        if cost.total is not None:
            settlement.cost, settlement.estimated_cost = cost.total, cost.estimated

    def was_refused(self, error: BaseException) -> bool:
        """Whether a service has refused the handler's call. One with steps, sub-tasks or output has done more."""
        return self._run is None and not self._output.has_begun and is_refusal(error)

    @property
    def log_fields(self) -> dict[str, str | int]:
        """See the function `log_fields`."""
        fields: dict[str, str | int] = {"task": self._aborted.task_id, "mailbox": self.mailbox, "attempt": self.attempt}
        if self._run and (step := self._run.scope().live.name):
            fields["step"] = step
        return fields

    @property
    def is_replaying(self) -> bool:
        """See the function `is_replaying`."""
        return self._run is not None and self._run.scope().is_replaying

    def create_steps_with(self, step_type: Callable[..., Step]) -> None:
        """For `agenthub.testing`, which counts the steps and crashes after one."""
        self._step_type = step_type

    def keep_worker_if(self, keeps_worker: Callable[[list[str]], bool]) -> None:
        """See `Idling.keeps_worker`."""
        self._open_run().idling.keeps_worker = keeps_worker

    @property
    def is_unwinding(self) -> bool:
        return self._run is not None and self._run.unwinding is not None

    @property
    def is_suspended_parent(self) -> bool:
        """Whether the task is suspended for sub-tasks alone."""
        idle = self.suspension.idle if self.suspension is not None else None
        return bool(idle and idle.subtasks and not idle.waits)

    def note_worker_stop(self) -> None:
        """Called with the lock held when the grace period has begun, which shortens the quiet periods."""
        if self._run:
            self._run.note_activity()

    def run_in(self, owner: Branch) -> None:
        """Names the task or the thread of the handler."""
        self._owner = owner
        if self._run:
            self._run.root.owner = owner

    async def admit_return(self) -> None:
        """Precedes `note_end` if the handler has returned. See `Run.admit_return`."""
        if self._run:
            await self._run.admit_return()

    def note_end(self, *, has_returned: bool) -> None:
        """Called as soon as the handler has ended, so that its other branches get no more recorded outcomes."""
        self._has_returned = has_returned and self.suspension is None
        if run := self._run:
            run.has_returned = self._has_returned
            if has_returned and not run.root.has_ended:
                run.note_return(run.root)
            run.end()

    def awaited_subtasks(self) -> list[Call]:
        """See `Subtasks.awaited`."""
        if not self._run or not self._subtasks or self._run.root.has_ended or self._aborted.is_set():
            return []
        return self._subtasks.awaited(self._run.root)

    def requeue(self) -> None:
        """See `StepGate.requeue`."""
        self._open_run().gate.requeue()

    def begin_settling(self) -> bool:
        """Returns False if the task was already settled without its handler."""
        if not self._run:
            return True
        with self._session.lock:
            was_settling, self._is_settling = self._is_settling, True
        return not was_settling

    def break_cycles(self) -> None:
        """Called after the settlement, so that the job and its payload are freed without a garbage collection.

        The callback refers to the job, and so does the context of the handler's asyncio task.
        """
        self.on_exhausted = self._owner = None

    def load_journal(self) -> None:
        """Called before the handler of a task that has steps. It may block."""
        if not self._awaits_level:
            self.inputs = self._open_run().load()

    def holds_for_version(self) -> bool:
        """Holds the task, and returns True, if the handler must not run because of its version, or that of the journal."""
        if self.version > self._worker_version:
            warning = warnings.held_for_version(self.version, self._worker_version)
        elif self._awaits_level:
            warning = warnings.HELD_VERSION_1
        else:
            return False
        self._open_run().hold(warning)
        return True

    def end(self) -> bool:
        """Refuses further steps, and then further sub-tasks and writes. Returns whether `finish` would block."""
        if self._run and self._run.end():
            return True
        is_writing = self._output.end() is not None
        is_publishing = self._subtasks is not None and self._subtasks.end()
        return (
            is_writing
            or is_publishing
            or (self._run is not None and self._run.root.has_calls and self._run.root.forgotten.has_any)
        )

    def finish(self, error: BaseException | None) -> None:
        """Waits until the task may be settled. `error` has ended the handler. Raises if anything is not stored."""
        try:
            try:
                if self._run:
                    self._run.finish(error)
            finally:
                self._output.finish()
        finally:
            if self._subtasks:
                self._subtasks.finish()
        if run := self._run:
            if error is None and self.suspension is None and not self._aborted.is_set():
                run.check_loose_ends(run.root, self._subtasks.loose_ends() if self._subtasks else ())
            if not run.recorder.last_warning.done() and not running_loop():
                concurrent.futures.wait([run.recorder.last_warning], WARNINGS_S)
