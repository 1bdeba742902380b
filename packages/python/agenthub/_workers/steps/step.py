"""Runs one step with its retries, or passes it if the journal has it."""

import asyncio
import contextlib
import logging
import random
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from agenthub._base.abort import current_abort
from agenthub._base.arguments import MAX_UINT32
from agenthub._base.errors import Suspended
from agenthub._base.event_loops import running_loop
from agenthub._base.exits import EXITS, ContainedExit, may_be_ctrl_c
from agenthub._base.futures import HubFuture
from agenthub._payloads.schemas import Schema
from agenthub._payloads.upload import Upload
from agenthub._steps import time_limits
from agenthub._steps.ids import retry_id
from agenthub._steps.journal import RecordedStep, Tries
from agenthub._steps.outages import Role, diagnose_try, is_within_outage
from agenthub._steps.progress import KEPT
from agenthub._steps.retry_policy import Retry, RetryOption, Timeout, delay_ms
from agenthub._steps.scope_failures import Failure
from agenthub._steps.service_errors import is_refusal
from agenthub._steps.stand_ins import stand_in_for
from agenthub._steps.warnings import describe_call, unstored
from agenthub._tasks.failures import describe
from agenthub._tasks.step_errors import StepError, step_error
from agenthub._workers.output import READY
from agenthub._workers.steps.arguments import check_step, checked_policy
from agenthub._workers.steps.body import run_body
from agenthub._workers.steps.branches import current_branch
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.handing import in_turn
from agenthub._workers.steps.outcomes import recorded_error
from agenthub._workers.steps.results import StepResult
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.runners import Runner
from agenthub._workers.steps.scope import Scope
from agenthub.v1 import stream_pb2


class Step:
    """One call of `Job.step`. It gets its id at once, so that the order of the calls counts, and not their timing."""

    _call: Call
    # The error of the last try, and the delay after it if another try follows.
    _error: StepError | None = None
    _delay_ms: int | None = None

    def __init__(
        self,
        run: Run,
        name: str,
        function: Callable[[], object],
        key: str,
        cost: int | None,
        result: Schema | None,
        retry: RetryOption,
        timeout_s: Timeout,
        role: Role = "handler",
    ) -> None:
        check_step(name, function, key, cost)
        self.role = role
        self._policy = checked_policy(run.policy if role == "handler" else run.adapter_policy, retry, timeout_s, name)
        self._has_own_retry = bool(retry)
        self._result = StepResult(run, name, function, result, is_checked=role == "handler")
        self._run, self._name, self._function, self._key, self._estimate = run, name, function, key, cost
        self._outer = run.call_scope()
        if self._outer.on_use:
            self._outer.on_use()
        self._numbered_in = current_branch()
        with run.lock:
            ids = self._outer.prepare()
            self._id, self._sleeps_before = ids.step(name, key), ids.sleeps

    def call(self) -> Any:
        """The result or, on an event loop, a coroutine for it."""
        return self._run.dispatch(self._outer, f"job.step({self._name!r})", self._reach)

    async def _reach(self, runner: Runner) -> Any:
        run, outer = self._run, self._outer
        with run.lock:
            recorded = run.journal.steps.get(self._id)
            is_admitted = run.admit(runner, outer, ("step", self._name), is_recorded=recorded is not None)
            has_passed = (
                is_admitted
                and recorded
                and outer.passes_at_once(
                    self._id, recorded, self._name, self._key, self._sleeps_before, is_own=self.role == "handler"
                )
            )
            if is_admitted and not has_passed:
                self._enter(recorded)
        if not is_admitted:
            raise await run.suspended(runner)
        if recorded and has_passed:
            return self._result.decode(recorded.result)
        call = self._call
        if recorded:
            return await in_turn(outer, call, runner, self._pass(runner, recorded))
        try:
            return await in_turn(outer, call, runner, self._execute(runner))
        except Suspended:
            run.note_signal()
            raise
        except EXITS as error:
            # Under `gather`, for example, the step has an asyncio task of its own, which the worker does not guard.
            if running_loop() and current_branch() is not outer.owner and not may_be_ctrl_c(error):
                raise ContainedExit from error
            raise
        finally:
            with run.lock:
                outer.count_running(-1)

    def _enter(self, recorded: RecordedStep | None) -> None:
        outer = self._outer
        call = self._call = Call(self._id, "step", self._name, ("step", self._name), self._key)
        call.role = self.role
        call.record_number = recorded.number if recorded else 0
        outer.enter(call, recorded, self._sleeps_before)
        if self.role == "handler" and call.branch is not outer.owner:
            outer.forgotten.note_call(call, call.branch)
        if not recorded:
            outer.count_running(1)
            if not self._key:
                outer.checks.without_key(call, self._name, self._numbered_in)

    async def _pass(self, runner: Runner, recorded: RecordedStep) -> Any:
        run = self._run
        if self._outer.catch_up.may_be_swapped(self._call) and (due := self._outer.catch_up.stalled_by):
            change = "may get the result of another call with that name, because the handler has not repeated"
            run.changes.diverge(self._outer, f"{describe_call('step', self._name)} {change} {due.describe()}")
        self._call.is_finished = True
        self._outer.turns.skipped_ms += recorded.duration_ms
        # The output of a failed call of a model is only the beginning of a response.
        if recorded.chunks and not (recorded.error and self.role == "model"):
            with run.lock:
                room = run.repeat(self._outer, run.journal.missing_chunks(self._id))
            if room is not READY:
                await runner.wait(room)
        if not recorded.error:
            return self._result.decode(recorded.result)
        error = step_error(self._name, recorded.error)
        error.__cause__ = stand_in_for(error)
        self._fail(error, was_handled=self._id != run.journal.last_id)
        return None

    async def _execute(self, runner: Runner) -> Any:
        run, outer, attempt = self._run, self._outer, 1
        if self._call.is_gated:
            await run.changes.admit(runner, outer, self._call)
        if self._call.flaw:
            run.refuse(self._call.flaw)
        with run.lock:
            started = outer.turns.start(self._call)
        if started is not READY:
            await runner.wait(started)
        if (tries := run.journal.tries.get(self._id)) and (tries.counted or tries.was_postponed):
            attempt += tries.counted
            await self._delay(runner, tries.delay_ms, run.journal.passed_ms(tries))
        elif outer.is_muted and self._id not in run.journal.mark.positions:
            outer.is_muted = False
        while True:
            self._error = self._delay_ms = None
            value = await self._try(runner, attempt)
            if self._delay_ms is None:
                return value
            attempt += not self._is_postponed
            await self._delay(runner, self._delay_ms)

    async def _try(self, runner: Runner, attempt: int) -> Any:
        run, outer, retry = self._run, self._outer, self._policy.retry
        if (stored := run.recorder.stored) is not READY and not stored.done():
            await runner.wait(stored)
        if run.idling.restarts and outer is run.root:
            await run.block(runner, outer, self._call)
        scope = Scope(outer.shared, outer.span, outer, self._id, self._name)
        if retry:
            scope.attempt, scope.is_last_attempt = attempt, attempt >= retry.max_attempts
        with run.lock:
            run.check_can_record(runner)
            if outer.is_cancelled:
                raise run.refusal(outer, ("step", self._name), runner.cancellation)
            outer.inner[self._id] = scope
            if self._key and self.role == "handler" and not (self._call.is_known or attempt > 1 or outer.is_callback):
                scope.marker = self._id, "step", self._name, self._key
        try:
            if self._estimate and run.may_limit_cost() and run.gate.admits(scope):
                await self._reserve(runner, scope, self._estimate)
                run.check_can_record(runner)
            if not run.gate.start(scope):
                await run.gate.block(runner, scope)
            value = await (self._run_traced if run.traces.records_spans else self._run_and_record)(runner, scope)
        except BaseException:
            if self._key and run.has_fatal_error:
                with run.lock:
                    run.recorder.warn(unstored(describe_call("step", self._name)))
            raise
        finally:
            with run.lock:
                run.gate.end(scope)
                del outer.inner[self._id]
                if not scope.is_complete:
                    scope.is_cancelled = True
                    scope.close()
        if self._error and self._must_restart(scope, self._error):
            with run.lock:
                if self._is_postponed and (after_ms := self._delay_ms or 0) >= run.release.after_ms:
                    run.release.after_ms, run.release.outage = after_ms, describe(self._error)
            run.idling.restarts = True
            await run.block(runner, outer, self._call)
        return value

    @property
    def _is_postponed(self) -> bool:
        """Whether the step waits for the end of an outage."""
        return self._delay_ms is not None and self._error is not None and self._error.outage_ms is not None

    def _must_restart(self, scope: Scope, error: StepError) -> bool:
        """Only a new delivery makes readers discard the output of a failed try, and passes the circuit breaker."""
        has_output = scope.chunk_count > 0 or self._run.journal.chunks.has_uncommitted(self._id)
        is_cut_response = self.role == "model" and not self._outer.is_abandoned
        drops_output = error.final or self._delay_ms is not None or is_cut_response
        return (has_output and drops_output) or self._is_postponed

    async def _delay(self, runner: Runner, delay_ms: int, passed_ms: int = 0) -> None:
        run = self._run
        if delay_ms <= time_limits.MAX_LOCAL_DELAY_MS:
            await runner.sleep(max(delay_ms - passed_ms, 0) / 1000, run.aborted)
            return
        wait_id = retry_id(self._id, run.journal.tries[self._id].ever)
        with run.lock:
            run.check_can_wait(runner, self._outer)
            opened = stream_pb2.WaitOpened(id=wait_id, kind=stream_pb2.WAIT_KIND_RETRY, duration_ms=delay_ms)
            stored = READY if wait_id in run.journal.wait_records.by_id else run.ends.open(opened)
        await runner.wait(stored)
        await run.block(runner, self._outer, self._call, wait_id)
        with run.lock:
            run.journal.wait_records.note_delivery(wait_id)

    def _retry_delay_ms(self, retry: Retry, failures: int) -> int:
        return delay_ms(retry, failures, random.random())

    async def _reserve(self, runner: Runner, scope: Scope, estimate: int) -> None:
        run = self._run
        reserve = partial(run.calls.reserve, self._id, estimate, lambda: scope.is_cancelled)
        if await runner.call_blocking(partial(reserve, has_slot=True)):
            return
        with run.lock:
            slot = run.open_slot()
            slot.begin_wait(scope)
        try:
            await runner.call_blocking(partial(reserve, has_slot=False))
        finally:
            with run.lock:
                may_continue = slot.end_wait(scope)
        await runner.wait(may_continue)

    async def _run_traced(self, runner: Runner, scope: Scope) -> Any:
        run = self._run
        # In the handler's own context, a span that the handler has started stays current.
        with contextlib.nullcontext() if current_abort.get() is run.aborted else self._outer.span.activate():
            span = scope.span = run.traces.step(self._id, self._name, self._key)
        try:
            value = await self._run_and_record(runner, scope)
        except BaseException as error:
            span.end_step(scope.cost, error)
            raise
        span.end_step(scope.cost, self._error)
        return value

    async def _run_and_record(self, runner: Runner, scope: Scope) -> Any:
        """One try. After a recorded failure, it sets `_error`, and returns None."""
        run, started = self._run, time.monotonic()
        try:
            try:
                returned = await run_body(run, runner, scope, self._function, self._policy.timeout_s)
            except BaseException as error:
                self._count_unreported(scope, error)
                raise
            self._count_unreported(scope, None)
            if isinstance(returned, Upload):
                returned = await runner.call_blocking(partial(self._result.read_upload, returned))
        except (Exception, asyncio.CancelledError) as error:
            if run.gate.blocks_step_in(scope) or scope.has_held_call:
                await run.gate.block(runner, scope)
            with run.lock:
                if not run.unwinding and not scope.has_lost_wait:
                    scope.discard_failures(error)
            if not (failure := recorded_error(run, scope, error)):
                if isinstance(error, StepError):
                    # The caller must not take the error of an inner step for the recorded outcome of this step.
                    run.check_can_record(runner)
                raise
            self._apply_policy(scope, failure, error)
            failure.needs_confirmation = scope.needs_confirmation
            self._error = step_error(self._name, failure)
            self._error.__cause__ = error
            self._log_failure(scope, error)
            await self._record_failure(runner, scope, started, failure)
            if self._delay_ms is None:
                self._fail(self._error, was_handled=False)
            return None
        result, value = self._result.encode(returned)
        await runner.wait(self._record(scope, started, result, None))
        return value

    def _log_failure(self, scope: Scope, error: BaseException) -> None:
        log, subject = self._run.limited_log.log, "the step %s of task %s for %s"
        names = repr(self._name), self._run.aborted.task_id, self._run.delivery.task.to
        if self._is_postponed:
            log(logging.WARNING, f"{subject} has met an outage: %s", *names, describe(error))
        elif self._delay_ms is not None:
            message = f"{subject} has failed in try %d, and is tried again"
            log(logging.WARNING, message, *names, scope.attempt, exc_info=error)
        else:
            log(logging.INFO, f"{subject} has failed, and its caller gets the error: %s", *names, describe(error))

    def _apply_policy(self, scope: Scope, failure: stream_pb2.StepError, error: BaseException) -> None:
        retry = self._policy.retry
        found = diagnose_try(error, scope.outage, self.role, retry, time.time())
        is_compensated = scope.outage is not None and scope.outage.is_final
        # Another try could repeat the effect of the one that still runs. The call of a model has none.
        is_final = is_compensated or scope.is_compensated or (scope.may_still_run and self.role != "model")
        failure.permanent |= found.kind == "hopeless" or is_final
        if is_compensated:
            failure.outage_ms = found.retry_after_ms
        if found.kind == "outage" and not failure.permanent:
            if retry and retry.outage_s and self.role == "handler":
                if self._postpone(retry, failure, found.retry_after_ms):
                    return
            elif self.role != "handler" or not self._has_own_retry or scope.is_last_attempt:
                failure.outage_ms = found.retry_after_ms
                return
        if retry and not (failure.permanent or scope.is_last_attempt):
            self._delay_ms = self._retry_delay_ms(retry, scope.attempt)
        elif retry or is_final:
            failure.permanent = failure.final = True

    def _postpone(self, retry: Retry, failure: stream_pb2.StepError, requested_ms: int) -> bool:
        """Returns False if the outage has lasted too long."""
        tries = self._run.journal.tries.get(self._id, Tries())
        if not is_within_outage(retry, tries):
            return False
        failure.outage_ms = requested_ms
        self._delay_ms = max(self._retry_delay_ms(retry, tries.postponed + 1), requested_ms)
        return True

    def _count_unreported(self, scope: Scope, error: BaseException | None) -> None:
        if not self._estimate or scope.cost is not None:
            return
        # After output, the status may be that of an error inside a stream.
        cost = 0 if error is not None and not scope.chunk_count and is_refusal(error) else self._estimate
        with self._run.lock:
            scope.count_cost(cost)
            self._run.output.cost.add(cost, is_estimate=True)

    async def _record_failure(self, runner: Runner, scope: Scope, started: float, error: stream_pb2.StepError) -> None:
        await runner.wait(self._record(scope, started, b"", error))

    def _record(
        self, scope: Scope, started: float, result: bytes, error: stream_pb2.StepError | None
    ) -> HubFuture[None]:
        step = stream_pb2.Step(
            id=self._id,
            name=self._name,
            key=self._key,
            state=stream_pb2.STEP_STATE_FAILED if error else stream_pb2.STEP_STATE_SUCCEEDED,
            error=error,
            chunk_count=scope.chunk_count,
            cost=scope.cost,
            saves_state=scope.saves_state,
            duration_ms=min(round((time.monotonic() - started) * 1000), MAX_UINT32),
            retry_after_ms=self._delay_ms,
        )
        with self._run.lock:
            self._call.is_finished = self._delay_ms is None
            if self._call.is_concurrent or self._sleeps_before:
                step.concurrent, step.sleeps_before = self._call.is_concurrent, self._sleeps_before
            if not self._call.is_concurrent and not (self._error and self._has_no_outcome(scope, self._error)):
                self._outer.turns.unmarked = self._call
            if self._delay_ms is not None and not scope.knows_try and self._run.journal.progress.recorded.get(self._id):
                self._run.recorder.mark(self._id, KEPT)
            return self._run.recorder.step(step, result)

    def _has_no_outcome(self, scope: Scope, error: StepError) -> bool:
        return self._delay_ms is not None or self._must_restart(scope, error)

    def _fail(self, error: StepError, *, was_handled: bool) -> None:
        run = self._run
        failure = self._call.failure = Failure("step", self._id, error, self._name, error.final, was_handled)
        if error.outage_ms is not None:
            failure.outage_ms, failure.has_retry = error.outage_ms, bool(self._policy.retry or run.policy.retry)
            with run.lock:
                failure.has_inner_records = run.journal.has_records_in(self._id)
