"""Runs one step, or passes it if the journal has it."""

import asyncio
import contextlib
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from agenthub._base.abort import current_abort
from agenthub._base.arguments import MAX_UINT32
from agenthub._base.errors import StepMisuse
from agenthub._base.futures import HubFuture
from agenthub._payloads.schemas import Schema
from agenthub._steps.codecs import UNTYPED
from agenthub._steps.inference import result_type_of
from agenthub._steps.journal import RecordedStep
from agenthub._tasks.step_errors import StepError
from agenthub._workers.output import READY
from agenthub._workers.steps.arguments import check_estimate, check_label, checked_codec
from agenthub._workers.steps.outcomes import recorded_error, warn_if_type_is_lost
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.runners import Runner
from agenthub._workers.steps.scope import Scope, current_scope, discarded
from agenthub.v1 import stream_pb2, task_pb2


class Step:
    """One call of `Job.step`. It gets its id at once, so that the order of the calls counts, and not their timing."""

    def __init__(
        self, run: Run, name: str, function: Callable[[], object], key: str, cost: int | None, result: Schema | None
    ) -> None:
        check_label(name, "the name of a step", required=True)
        check_label(key, "the key of a step")
        if cost is not None:
            check_estimate(cost, name)
        if not callable(function):
            raise StepMisuse(
                f"the step {name!r} needs a function, not a {type(function).__name__}: "
                "pass `lambda: call()` instead of `call()`, so that a later run can skip the call"
            )
        what = f"the result of the step {name!r}"
        if result is None:
            self._codec = checked_codec(result_type_of(function), what, ", or pass `result=object` for plain JSON")
        else:
            self._codec = checked_codec(result, what)
        self._is_untyped = result is None and self._codec is UNTYPED
        self._run, self._name, self._function, self._key, self._estimate = run, name, function, key, cost
        self._outer = run.scope()
        with run.lock:
            self._id = self._outer.ids.step(name, key)

    def call(self) -> Any:
        """The result or, on an event loop, a coroutine for it."""
        return self._run.dispatch(self._outer, f"job.step({self._name!r})", self._reach)

    async def _reach(self, runner: Runner) -> Any:
        run = self._run
        if recorded := run.journal.steps.get(self._id):
            return await self._pass(runner, recorded)
        scope = Scope(self._outer.span, self._outer, self._id, self._name)
        with run.lock:
            if is_admitted := run.admit(runner, self._outer, self._id, is_recorded=False):
                scope.start()
        if not is_admitted:
            raise await run.suspended(runner)
        try:
            if self._estimate and run.may_limit_cost():
                await runner.call_blocking(
                    partial(run.calls.reserve, self._id, self._estimate, lambda: scope.is_cancelled)
                )
                run.check_can_record(runner)
            return await (self._run_traced if run.traces.records_spans else self._run_and_record)(runner, scope)
        finally:
            with run.lock:
                scope.has_ended, scope.is_cancelled = True, not scope.is_complete
                scope.stop()

    async def _pass(self, runner: Runner, recorded: RecordedStep) -> Any:
        run = self._run
        with run.lock:
            is_admitted = run.admit(runner, self._outer, self._id, is_recorded=True)
            is_missed = is_admitted and recorded.chunks and self._id not in run.journal.visible
            room = run.repeat(self._outer, recorded.chunks) if is_missed else READY
        if not is_admitted:
            raise await run.suspended(runner)
        if room is not READY:
            await runner.wait(room)
        if recorded.error:
            raise self._failure(recorded.error, was_handled=self._id != run.journal.last_id)
        try:
            return self._codec.decode(task_pb2.Content.FromString(recorded.result) if recorded.result else None)
        except Exception as error:  # noqa: BLE001 - a validator of the type may raise anything.
            raise self._run.fail(
                f"the recorded result of the step {self._name!r} can't be read: {error}; "
                "if its type has changed, give the step another name"
            ) from None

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
        span.end_step(scope.cost)
        return value

    async def _run_and_record(self, runner: Runner, scope: Scope) -> Any:
        started = time.monotonic()
        try:
            returned = await self._run_body(runner, scope)
        except Exception as error:
            with self._run.lock:
                for step in scope.take_discards(error):
                    self._run.output.add_step(step)
            if not (failure := recorded_error(self._run, error)):
                raise
            await self._record_failure(runner, scope, started, failure)
            raise self._failure(failure, was_handled=False) from error
        result, value = self._encoded(returned)
        await runner.wait(self._record(scope, started, result, None))
        return value

    async def _record_failure(self, runner: Runner, scope: Scope, started: float, error: stream_pb2.StepError) -> None:
        try:
            await runner.wait(self._record(scope, started, b"", error))
        except asyncio.CancelledError:
            # The caller never gets this error, so a later run must not get it either.
            with self._run.lock:
                if not self._run.output.has_failed:
                    self._run.output.add_step(discarded(self._id, self._name))
            raise

    async def _run_body(self, runner: Runner, scope: Scope) -> object:
        """Returns or raises when the function and the steps inside it have ended. A cancellation does not wait."""
        run = self._run
        token = current_scope.set(scope)
        try:
            try:
                with scope.span.activate():
                    returned = await runner.run_body(self._name, self._function, run)
            except Exception:
                await self._end_scope(runner, scope)
                raise
            await self._end_scope(runner, scope)
            scope.check_awaited()
            return returned
        finally:
            if self._estimate and scope.cost is None:
                with run.lock:
                    scope.count_cost(self._estimate)
                    run.output.cost.add(self._estimate)
            current_scope.reset(token)

    async def _end_scope(self, runner: Runner, scope: Scope) -> None:
        with self._run.lock:
            scope.has_ended = True
        await self._run.until_idle(runner, scope)
        scope.is_complete = True

    def _encoded(self, returned: object) -> tuple[bytes, Any]:
        """The serialized result, and the value that a later run would get."""
        try:
            content = self._codec.encode(returned)
            value = self._codec.decode(content)
        except Exception as error:  # noqa: BLE001 - a validator of the type may raise anything.
            raise self._run.fail(f"the step {self._name!r} has an invalid result: {error}") from None
        result = b"" if content is None else content.SerializeToString()
        if len(result) > (limit := self._run.link.limits.task_bytes):
            raise self._run.fail(
                f"the step {self._name!r} has a result of {len(result)} bytes: limits.taskBytes is {limit}; "
                "store the result elsewhere, and return a reference"
            )
        if self._is_untyped:
            warn_if_type_is_lost(self._name, returned, value)
        return result, value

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
            duration_ms=min(round((time.monotonic() - started) * 1000), MAX_UINT32),
        )
        with self._run.lock:
            return self._run.output.add_step(step, result)

    def _failure(self, recorded: stream_pb2.StepError, *, was_handled: bool) -> StepError:
        error = StepError(self._name, recorded.type, recorded.message, recorded.permanent)
        with self._run.lock:
            self._outer.record_failure(self._id, error, was_handled=was_handled)
        return error
