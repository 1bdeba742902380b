"""One execution of a handler or of a step's function, in which calls are counted."""

import itertools
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Container, Iterator
from concurrent.futures import CancelledError
from contextvars import ContextVar
from functools import partial

from agenthub._base.errors import RetryLater, Suspended
from agenthub._base.futures import HubFuture, running_future
from agenthub._steps.due_calls import DueCalls
from agenthub._steps.ids import StepIds
from agenthub._steps.journal import RecordedStep
from agenthub._steps.order import CANCELLED
from agenthub._steps.outages import EscapedOutage
from agenthub._steps.progress import KEPT, RecordedCall
from agenthub._steps.replay_plan import plan_of
from agenthub._steps.scope_failures import LaterCall, ScopeFailures
from agenthub._steps.wait_records import RecordedWait
from agenthub._tasks.cost import MAX_COST
from agenthub._tasks.failures import chain_of, classify, is_suspension
from agenthub._tasks.tracing import Span
from agenthub._workers.output import READY
from agenthub._workers.steps.branches import Branch, current_branch, is_cancelling, loop_of
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.catch_up import CatchUp
from agenthub._workers.steps.checks import Checks
from agenthub._workers.steps.forgotten_tasks import ForgottenTasks
from agenthub._workers.steps.turns import Shared, Turns
from agenthub.v1 import stream_pb2

# More calls after a postponement may come from a loop that catches every error.
MAX_REFUSALS = 100


class Scope:
    """The scope of a handler has no `outer`. The lock of the session guards the state of all scopes."""

    owner: Branch | None = None
    """The branch in which the function runs."""
    attempt = 1
    is_last_attempt = False
    knows_try = False
    """Whether the function has read one of these two, so that the next try may make other calls."""
    postponement: RetryLater | None = None
    """What one of its steps has passed on. No call starts after it."""
    refusals = 0
    """How many calls the postponement has refused or cut off. One of them may be a compensation."""
    has_ended = False
    """Whether the function has ended. Steps inside it may still run."""
    is_complete = False
    """Whether those steps have ended too, so that the counts are final."""
    is_cancelled = False
    """Whether nobody waits for the function anymore. In a thread, it may still run."""
    has_timed_out = False
    may_still_run = False
    """Whether the timeout has not stopped the function, or a step inside it."""
    omits_calls = False
    is_replaying = False
    """True until the handler makes a new call, or gets an outcome after which no earlier run has continued."""
    on_use: Callable[[], str] | None = None
    """An adapter's function that precedes each `step_key`, step and sub-task. It returns what tells branches apart."""
    marker: tuple[str, ...] = ()
    """Gives a step its name and its key in the journal, before the records of its inner calls."""
    is_compensated = False
    """Whether work has followed the error that has ended the function, so that it must not run again."""
    outage: EscapedOutage | None = None
    needs_confirmation = False
    """Of a failed step: whether a handler that had failed in the same way would need a confirmation for its replay."""
    has_lost_wait = False
    """Whether the end of an outer function has ended a wait of this one, which then has no outcome to record."""
    resumed_at = 0.0
    """When the function has last got the outcome of a concurrent call."""
    saves_state = False
    """See `Step.saves_state`."""
    chunk_count = 0
    cost: int | None = None
    """Like `chunk_count`, it includes the steps inside this one."""
    has_calls = False
    """Whether `prepare` was called. The function of most steps makes no calls."""
    postponed_outer: "Scope | None" = None
    """The scope around it that was postponed before anything had cancelled this one."""
    # The steps that run inside this scope, at any depth.
    _running = 0
    _is_detached = _has_returned = _has_raised = False
    # After a premature suspension: how many more chunks readers have.
    _muted_chunks: int | None = None
    _idle: HubFuture[None] | None = None
    # The call whose error is not recorded, until the branch that has got that error makes another call.
    _unrecorded: Call | None = None
    _last_awaited_at = 0.0

    def __init__(
        self, shared: Shared, span: Span, outer: "Scope | None" = None, step_id: str = "", name: str = ""
    ) -> None:
        self.shared = shared
        self.span = span
        self.id = step_id
        self.name = name
        self.ancestors: tuple[Scope, ...] = (outer, *outer.ancestors) if outer else ()
        """The scopes around this one, innermost first."""
        self.is_muted = step_id in shared.recorder.journal.mark.positions
        """Whether readers already have what the function emits."""
        self.unawaited: dict[object, str] = {}
        """The calls that a coroutine has made and not awaited yet, each with its description."""
        self.inner: dict[str, Scope] = {}
        """The scopes of its running steps, by id."""

    def prepare(self) -> StepIds:
        """Creates the state that only calls need."""
        if not self.has_calls:
            self.has_calls = True
            self.ids = StepIds(self.id)
            self.turns = Turns(self.shared, self.id, is_closed=self.has_ended)
            self.forgotten = ForgottenTasks()
            self.checks = Checks(self.shared, self.turns.order, self.forgotten)
            self.failures = ScopeFailures()
            self.subtask_counts: Counter[str] = Counter()
            self.keyed_subtasks: dict[str, str] = {}
            """A digest of the first call with each key, by the id of its sub-task."""
            # When the function has got the error of each call.
            self._error_times: dict[str, float] = {}
            self.questions: set[str] = set()
            self.postponed_cancellations: dict[Branch, BaseException] = {}
            is_exempt = self.omits_calls or any(each.omits_calls for each in self.ancestors[-1:])
            self.catch_up = CatchUp(self.shared, self.id, self.turns, is_exempt=is_exempt)
        return self.ids

    def continue_from_state(self) -> None:
        """Called before the first call of a function that has saved its position, and so may omit earlier calls."""
        journal = self.shared.recorder.journal
        journal.entries[self.id].loose_until = journal.count
        self.omits_calls, self.is_replaying = True, False
        if self.has_calls:
            self.catch_up.due = DueCalls(())

    def for_callbacks(self, request: Call, *, share_ids: bool) -> "Scope":
        """A scope with the same ids, but without an order, because later runs don't repeat the callbacks of a request."""
        scope = self.inner[request.id] = Scope(self.shared, self.span, self, self.id, self.name)
        scope.omits_calls = True
        scope.prepare()
        scope.ids, scope.subtask_counts, scope.failures = self.ids, self.subtask_counts, self.failures
        self.catch_up.allow_callbacks(share_ids=share_ids or self.shared.recorder.began_in_version_1)
        scope.turns.close()
        return scope

    @property
    def live(self) -> "Scope":
        """This scope or, for a callback that has outlived its step, the nearest one that is not complete."""
        return self.ancestors[0].live if self.is_complete else self

    @property
    def is_abandoned(self) -> bool:
        """Whether this function, or one around it, has ended."""
        return self.has_ended or any(each.has_ended for each in self.ancestors)

    @property
    def is_callback(self) -> bool:
        return bool(self.ancestors) and self.id == self.ancestors[0].id

    @property
    def is_idle(self) -> bool:
        return not self._running

    @property
    def has_held_call(self) -> bool:
        """Whether the function must not be recorded, because one of its calls gets no outcome in this run."""
        return self.shared.recorder.hold is not None and bool(self.pending())

    def drops_chunk(self) -> bool:
        """Called for each chunk that the function emits itself."""
        if self.is_muted and (journal := self.shared.recorder.journal).mark.is_premature:
            left = journal.chunks.own_count(self.id) if self._muted_chunks is None else self._muted_chunks
            self.is_muted, self._muted_chunks = left > 0, left - 1
        return self.is_muted or self.has_timed_out

    def pending(self) -> list[Call]:
        return list(self.turns.order.pending.values()) if self.has_calls else []

    def with_inner(self) -> Iterator["Scope"]:
        yield self
        for scope in list(self.inner.values()):
            yield from scope.with_inner()

    def enter(self, call: Call, record: RecordedStep | RecordedWait | None = None, sleeps_before: int = 0) -> None:
        """Counts a call, recorded or not."""
        recorder = self.shared.recorder
        if not recorder.has_begun:
            recorder.begin_call(is_subtask=call.is_subtask)
        if self.marker:
            recorder.mark(*self.marker)
            self.marker = ()
        call.is_known = call.id in recorder.journal.progress.calls
        if record:
            call.is_concurrent, call.was_alone = record.is_concurrent, not record.is_concurrent
            if recorder.began_in_version_1 and not call.is_subtask and not self.turns.order.has_entry(call.id):
                call.is_immediate = recorder.journal.lacks_order(call.id)
        elif not call.is_subtask:
            self.is_replaying = False
        if (due := self.catch_up.due).by_id:
            is_item = due.called(call.id, call.label, call.key, is_own=call.role == "handler")
            call.is_gated = not (call.is_known or is_item or self.cleans_up()) and due.blocker(call.key) is not None
        self.turns.enter(call, self.owner)
        if not call.is_gated:
            self.catch_up.note_progress()
        if call.is_concurrent or call.burst:
            self.checks.last_concurrent = call.id
        if record and not (self.turns.is_closed or call.is_concurrent or call.is_immediate):
            # The next sleep must not get the record of a removed one.
            self.ids.sleeps += max(record.sleeps_before - sleeps_before, 0)
        if self.failures.all:
            # A pool reuses its threads for other branches.
            branch = call.branch if loop_of(call.branch) or sys.exception() else call
            later = LaterCall(
                call.kind, call.id, None if call.branch is self.owner else branch, call.role, sys.exception()
            )
            self.failures.called(later)
        if (failed := self._unrecorded) and (not failed.is_concurrent or call.branch in (failed.branch, self.owner)):
            self._unrecorded = None

    def passes_at_once(
        self, step_id: str, step: RecordedStep, name: str, key: str, sleeps_before: int, *, is_own: bool
    ) -> bool:
        """A shortcut from `enter` to `resume` for the plain results of which a long replay consists."""
        repeats = step.chunks and self.shared.recorder.journal.missing_chunks(step_id)
        is_plain = not (step.is_concurrent or step.error or repeats) and step.sleeps_before == sleeps_before
        if not is_plain or self.failures.all or self._unrecorded or not self.turns.passes_at_once(step_id):
            return False
        self.turns.skipped_ms += step.duration_ms
        self.catch_up.due.called(step_id, ("step", name), key, is_own=is_own)
        self.catch_up.note_progress()
        self.is_replaying = self.is_replaying and self._has_continued_after(step_id, step.number)
        if self.is_muted:
            mark = self.shared.recorder.journal.mark
            self.is_muted = mark.covers(self.id, self.turns.order.handed, step_id, step.number)
        return True

    def hand_over(self, call: Call) -> stream_pb2.HandOver | None:
        """Records the outcome whose turn has come. Returns its entry, if it has got one. `resume` must follow."""
        # A later run lacks the error that has caused such a cancellation.
        is_recorded = not (self._unrecorded and call.rank == CANCELLED and not call.entry)
        if not is_recorded and call.failure:
            # There is no entry to discard, and a discard would loosen the order of the other branches.
            call.failure.was_handled = not call.failure.hides_error
        return self.turns.hand_over(call, is_recorded=is_recorded)

    def resume(self, call: Call) -> None:
        """Called when the handler gets the outcome."""
        turns, recorder = self.turns, self.shared.recorder
        if call.is_known:
            self.catch_up.note_progress()
        if self.is_replaying:
            number = 0 if call.is_concurrent and not self.catch_up.due.by_id else call.record_number
            self.is_replaying = self._has_continued_after(call.id, number, call.entry.number if call.entry else 0)
        if call.is_concurrent and call.rank != CANCELLED:
            self.resumed_at = time.monotonic()
        if self.is_muted:
            # A step that has ended in this run follows the mark, even if the function has left out earlier items.
            live_rank = sys.maxsize if call.kind == "step" else 0
            rank = 0 if call.rank == CANCELLED else call.record_number or live_rank
            self.is_muted = recorder.journal.mark.covers(self.id, turns.order.handed, call.id, rank)
        if call.rank == CANCELLED and not turns.is_closed:
            recorder.withdraw(call.id)
        elif call.kind == "wait":
            recorder.journal.wait_records.note_delivery(call.id)
            call.handed = turns.order.handed
        if (failure := call.failure) and (failure.kind != "cancellation" or failure.hides_error or not turns.is_closed):
            failure.label, failure.is_concurrent = call.label, call.is_concurrent
            if not call.is_subtask:
                self.note_error(call)
            self.failures.add(failure, call.branch if call.is_concurrent and not self._is_last(call) else None)
        turns.resume(call)

    def note_error(self, call: Call) -> None:
        if not self.has_ended:
            self._error_times[call.id] = time.monotonic()

    def note_return(self) -> None:
        """Called when the function has returned, before `close`."""
        self._has_returned = True
        self.forgotten.note_return()
        aside = (call for call in self.pending() if call.branch is not self.owner)
        awaited = (call for call in aside if not loop_of(call.branch) or self.forgotten.is_known(call.branch))
        self._last_awaited_at = max((call.called_at for call in awaited), default=0)

    def is_skipped(self, call: Call, unread: Container[str] = ()) -> bool:
        """Whether a lost race, or an error that is not `unread`, may have kept the function from awaiting the call."""
        times = (at for call_id, at in reversed(self._error_times.items()) if call_id not in unread)
        is_interrupted = self.has_lost_wait or self._has_raised
        return is_interrupted or max(next(times, 0), self._last_awaited_at) > call.called_at

    def drop(self, call: Call, error: BaseException) -> None:
        """Ends a call with an error that is not recorded."""
        self.is_replaying = False
        if isinstance(error, Exception) and not isinstance(error, CancelledError):
            self._unrecorded = call
            self.note_error(call)
            if call.kind == "step" and (later := classify(error)).retry_later_ms:
                plain = RetryLater(later.retry_later_ms / 1000, hold_mailbox=later.hold_mailbox)
                self._code.postpone(error if isinstance(error, RetryLater) else plain)
        # A later run need not make a call that has never started.
        self.turns.order.calls -= call.is_gated
        self.turns.hand_over(call, is_recorded=False)
        self.turns.resume(call)

    def postpone(self, error: RetryLater) -> None:
        """The step runs again, so a later call would precede it, or undo what it needs."""
        if not (self.has_ended or self.postponement):
            self.postponement = error
            for each in self.with_inner():
                if not each.cleans_up():
                    each.postponed_outer = self
            self.catch_up.end(partial(self._refusal, error))

    def check_not_postponed(self) -> None:
        """Precedes a call, or a write of the state."""
        scope = self._code
        for each in (self, *self.ancestors):
            # A step that the postponement has cancelled runs again too, so it must not clean up.
            if each.postponed_outer and each.cleans_up():
                scope = each.postponed_outer
        if error := scope.postponement:
            raise scope._refusal(error)  # noqa: SLF001 - another scope.

    def postponement_at(self, error: BaseException | None) -> RetryLater | None:
        """The postponement, if it replaces the end of the function. That may still give up, or choose another delay."""
        if not self.postponement or error is None or is_suspension(error):
            return self.postponement
        classified = classify(error)
        stands = not self.refusals and (classified.permanent or classified.retry_later_ms)
        return self.postponement if isinstance(error, Exception) and not stands else None

    def close(self) -> None:
        """Called when the function has ended. Steps inside it may finish, but waits end."""
        self.has_ended, self.is_replaying, self._has_raised = True, False, not self._has_returned
        if self.has_calls:
            self.catch_up.end()
            self.turns.close()
            for scope in self.with_inner():
                scope.has_ended |= scope.id == self.id
                for call in scope.pending():
                    if call.blocked:
                        call.unblock(scope.lose_wait(CancelledError))

    def lose_wait(self, cancellation: type[BaseException]) -> BaseException:
        """The error that ends a wait of an abandoned scope."""
        for scope in itertools.takewhile(lambda each: not each.has_ended, (self, *self.ancestors)):
            scope.has_lost_wait = True
        return cancellation("nobody waits for the outcome anymore")

    def detach(self) -> None:
        """Keeps the scopes around this one from waiting for the steps inside it."""
        self.ancestors[0].count_running(-self._running)
        self._is_detached = True

    def discard_failures(self, error: BaseException) -> None:
        """Makes the calls run again whose errors have led to the error that has ended the scope."""
        # A function that has returned has handled its errors, also if it is postponed.
        if not self.has_calls or not self.failures.all or (self.postponement and self.catch_up.has_returned):
            return
        recorder = self.shared.recorder
        # A postponement makes no dead letter. Its plan would apply if the next run crashes before it writes.
        can_plan = not self.ancestors and not classify(error).retry_later_ms
        decisions, self.outage = self.failures.decide(error, can_plan=can_plan)
        self.is_compensated = any(each.ends_scope for each in decisions.values())
        if self.ancestors:
            as_handler, _ = self.failures.decide(error, can_plan=True)
            self.needs_confirmation = any(each.needs_confirmation for each in as_handler.values())
        if can_plan and (plan := plan_of(decisions, recorder.journal.steps)):
            recorder.plan_replay(plan)
        for failure, decision in decisions.items():
            # A plan discards only errors, and not the result of a step that an adapter has rejected.
            step = recorder.journal.steps.get(failure.id)
            is_rejected = failure.kind == "step" and not (step and step.error) and failure.error in chain_of(error)
            if decision.runs_again == "retry" or is_rejected:
                # An earlier run has got further after it has cancelled the call, so its later calls stay due.
                if failure.kind == "cancellation" and not self.catch_up.is_done:
                    recorder.mark(failure.id, KEPT)
                recorder.discard(failure.discard())

    def count_running(self, change: int) -> None:
        """Counts a step of this scope."""
        self._running += change
        if self._idle and not self._running:
            self.release_waiters()
        if self.ancestors and not self._is_detached:
            self.ancestors[0].count_running(change)

    def idle(self) -> HubFuture[None]:
        """Done when no step runs inside the scope."""
        if not self._running:
            return READY
        self._idle = self._idle or running_future()
        return self._idle

    def release_waiters(self) -> None:
        """Completes the future of `idle`."""
        idle, self._idle = self._idle, None
        if idle:
            idle.set_result(None)

    def count_chunks(self, count: int) -> None:
        for scope in (self, *self.ancestors):
            scope.chunk_count += count

    def count_cost(self, cost: int) -> None:
        for scope in (self, *self.ancestors):
            scope.cost = min((scope.cost or 0) + cost, MAX_COST)

    @property
    def is_behind(self) -> bool:
        """Whether the function has yet to repeat a recorded call before it makes a new one, or returns."""
        if not self.has_calls and not self.shared.recorder.journal.progress.recorded.get(self.id):
            return False
        self.prepare()
        return not (self.catch_up.is_done or self.postponement or self.cleans_up())

    def lacks_other_branch(self, due: RecordedCall | None) -> bool:
        """Whether only the caller could have made the due call. The calls of other threads are recorded as concurrent."""
        is_own_thread = isinstance(self.owner, threading.Thread) and current_branch() is self.owner
        is_alone = due is not None and due.is_concurrent is False and not self.shared.recorder.began_in_version_1
        return is_own_thread and is_alone

    @property
    def _code(self) -> "Scope":
        """The scope of the handler or the step, also in a callback."""
        return self.ancestors[0] if self.is_callback else self

    def _refusal(self, error: RetryLater) -> BaseException:
        self.refusals += not self.has_ended
        return error if self.refusals <= MAX_REFUSALS else Suspended()

    def _has_continued_after(self, call_id: str, record_number: int, entry_number: int = 0) -> bool:
        """Whether the journal shows that an earlier run has got this outcome, and has continued."""
        journal = self.shared.recorder.journal
        if self.catch_up.due.by_id and record_number < journal.progress_number:
            return True
        if entry_number:
            return entry_number < journal.progress_number
        return 0 < record_number < journal.progress_number and call_id != journal.last_id

    def cleans_up(self) -> bool:
        """A cancelled step, such as the loser of a race, may clean up before it has caught up."""
        return bool(self.id and self.owner and is_cancelling(self.owner))

    def _is_last(self, call: Call) -> bool:
        """Whether no other branch is left. A thread between two of its calls can't be seen."""
        return not self.turns.order.pending and loop_of(call.branch) is not None


current_scope: ContextVar[Scope | None] = ContextVar("agenthub.current_scope", default=None)
"""The step whose function is running, if any."""
callback_scope: ContextVar[Scope | None] = ContextVar("agenthub.callback_scope", default=None)
"""Set in the `on_question` and the `on_progress` of a sub-task."""
