"""Calls the function of a step once."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from agenthub._base.errors import Suspended
from agenthub._tasks.step_errors import StepTimeout
from agenthub._workers.steps.branches import current_branch
from agenthub._workers.steps.inspection import is_in_thread
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.runners import Runner
from agenthub._workers.steps.scope import Scope, current_scope


def run_body(
    run: Run, runner: Runner, scope: Scope, function: Callable[[], object], timeout_s: float | None
) -> Awaitable[object]:
    """Returns or raises when the function and the steps inside it have ended. A timeout ends the wait."""
    if timeout_s is None:
        return call_in_scope(run, runner, scope, function)
    return call_with_timeout(run, runner, scope, function, timeout_s)


async def call_with_timeout(
    run: Run, runner: Runner, scope: Scope, function: Callable[[], object], timeout_s: float
) -> object:
    def time_out() -> Exception | None:
        with run.lock:
            # A timeout would let the next try make the call that waits for the recorded ones.
            if any(each.has_calls and each.catch_up.waiting for each in scope.with_inner()):
                return None
            for each in scope.with_inner():
                each.is_cancelled = each.has_timed_out = True
                scope.may_still_run |= not each.has_ended and is_in_thread(each.owner)
                each.close()
            if not scope.has_held_call:
                run.recorder.withdraw(scope.id)
                scope.detach()
        return StepTimeout(f"the function has not ended within {timeout_s:g} s")

    try:
        return await runner.limit(partial(call_in_scope, run, runner, scope, function), timeout_s, time_out)
    finally:
        if scope.has_timed_out and isinstance(scope.owner, asyncio.Task):
            scope.may_still_run |= not scope.owner.done()


async def call_in_scope(run: Run, runner: Runner, scope: Scope, function: Callable[[], object]) -> object:
    def adopt() -> None:
        scope.owner = current_branch()
        if scope.has_timed_out:
            # The thread has started too late to count as running.
            raise runner.cancellation("the step has timed out")

    token = current_scope.set(scope)
    try:
        with scope.span.activate():
            returned = await runner.run_body(scope.name, function, run, adopt)
        if scope.has_timed_out:
            # Its effect has taken place.
            for each in (scope, *scope.ancestors):
                each.may_still_run |= each.has_timed_out
        if run.is_early_return(scope):
            await run.admit_early_return(runner, scope)
    except asyncio.CancelledError:
        with run.lock:
            scope.close()
        raise
    except BaseException as error:
        postponement = scope.postponement_at(error)
        if postponement or isinstance(error, Exception):
            await end_scope(run, runner, scope)
        if postponement:
            raise postponement from postponement.__cause__
        raise
    finally:
        current_scope.reset(token)
    run.note_return(scope)
    await end_scope(run, runner, scope)
    if scope.postponement:
        raise scope.postponement
    run.check_loose_ends(scope)
    return returned


async def end_scope(run: Run, runner: Runner, scope: Scope) -> None:
    with run.lock:
        if run.unwinding or scope.has_held_call:
            # The step is cut off, whatever its function has made of the signal.
            raise Suspended
        if scope.has_timed_out:
            raise runner.cancellation("the step has timed out")
        if scope.has_lost_wait:
            raise runner.cancellation("nobody waits for the outcome anymore")
        scope.close()
        if run.journal.wait_records.by_id:
            run.recorder.withdraw(scope.id)
    if not scope.is_idle:
        await run.until_idle(runner, scope)
        if scope.has_held_call:
            raise Suspended
    scope.is_complete = not scope.has_timed_out
