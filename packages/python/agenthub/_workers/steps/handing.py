"""Lets the branch of a step or a wait continue when the turn of its outcome has come."""

import asyncio
from collections.abc import Coroutine
from functools import partial
from typing import Any

from agenthub._base.errors import Suspended
from agenthub._base.futures import HubFuture, running_future
from agenthub._steps.order import CANCELLED, LIVE
from agenthub._steps.scope_failures import Failure
from agenthub._workers.steps.branches import cancel_again, current_branch, is_cancelling
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.runners import Runner, wait_despite_cancellation
from agenthub._workers.steps.scope import Scope


async def in_turn(scope: Scope, call: Call, runner: Runner, work: Coroutine[Any, Any, object]) -> Any:
    """Returns what `work` returns, or raises the `failure` that it gives to the call. Its exceptions are no outcomes."""
    lock, recorder, value = scope.shared.lock, scope.shared.recorder, None
    try:
        try:
            if scope.postponed_cancellations and (postponed := due_cancellation(scope, call)):
                work.close()
                raise postponed
            value = await work
        except asyncio.CancelledError as cancellation:
            if not is_cancelling(call.branch) or call.is_gated:
                raise
            cancel(scope, call, cancellation)
        with lock:
            recorder.check_not_held()
            is_alone = call.rank != CANCELLED and not call.is_concurrent
            if is_direct := call.is_immediate or (is_alone and scope.turns.is_direct(call)):
                scope.hand_over(call)
                scope.resume(call)
        if not is_direct:
            await take_turn(scope, call, runner)
    except BaseException as error:
        if recorder.hold and not isinstance(error, GeneratorExit):
            await wait_despite_cancellation(runner, recorder.hold.unwinds)
            raise Suspended from None
        with lock:
            scope.drop(call, error)
        raise
    if call.failure:
        raise call.failure.error
    return value


async def take_turn(scope: Scope, call: Call, runner: Runner) -> None:
    lock = scope.shared.lock
    while True:
        turn: HubFuture[None] = running_future()
        with lock:
            rank = CANCELLED if call.rank == CANCELLED else call.record_number or LIVE
            scope.turns.offer(call, rank, partial(turn.set_result, None))
            if call.kind == "wait":
                scope.catch_up.note_progress()
        try:
            if not turn.done():
                await runner.wait(turn)
            break
        except asyncio.CancelledError as cancellation:
            if not postpone(scope, call, cancellation):
                cancel(scope, call, cancellation)
    with lock:
        scope.shared.recorder.check_not_held()
        is_unwanted = scope.turns.is_closed if call.was_cancelled else call.kind == "wait" and scope.has_ended
        if is_unwanted and call.rank != CANCELLED:
            raise scope.lose_wait(runner.cancellation)
        entry = scope.hand_over(call)
    try:
        # Example: a step races two vendors, and orders from the winner. If a crash lost the entry, the next run could
        # order from the other vendor too. So inside a step, each entry must be durable before the code gets its
        # outcome.
        if entry and scope.id:
            stored = scope.shared.recorder.stored
            if call.kind != "wait" or call.rank == CANCELLED:
                await runner.wait(stored)
            elif await wait_despite_cancellation(runner, stored):
                # After the entry, the broker no longer returns the input of a withdrawn wait.
                cancel_again(current_branch())
    except asyncio.CancelledError as cancellation:
        with lock:
            if entry and call.rank != CANCELLED:
                cancel(scope, call, cancellation)
                if not scope.turns.is_closed:
                    scope.turns.write(call, entry)
    with lock:
        if call.rank != CANCELLED and scope.shared.recorder.loses_entries:
            raise runner.cancellation("the task was aborted, or has failed")
        scope.resume(call)


def cancel(scope: Scope, call: Call, cancellation: BaseException) -> None:
    """Makes the cancellation the outcome of the call."""
    journal = scope.shared.recorder.journal
    step = journal.steps.get(call.id)
    failure = Failure("cancellation", call.id, cancellation, call.name if call.kind == "step" else "")
    failure.hides_error = bool(step and step.error and not step.error.final)
    failure.was_handled = call.entry is not None and call.entry.number < journal.last_number
    with scope.shared.lock:
        call.rank, call.failure = CANCELLED, failure


def postpone(scope: Scope, call: Call, cancellation: BaseException) -> bool:
    """Keeps a cancellation for a later call of the branch, if an earlier run has got this call's outcome.

    Example: a timeout encloses a step that has ended in time. In the replay, the timer fires while the step waits for
    its turn. The handler must still get the recorded result.

    That does not apply inside a step, where the cancellation may be meant for the whole step.
    """
    if scope.id or scope.turns.is_closed or not call.entry or call.was_cancelled or call.rank == CANCELLED:
        return False
    scope.postponed_cancellations[current_branch()] = cancellation
    return True


def due_cancellation(scope: Scope, call: Call) -> BaseException | None:
    """The postponed cancellation that ends this call, unless the branch has left its timeout since."""
    if call.entry and not call.was_cancelled:
        return None
    branch = current_branch()
    postponed = scope.postponed_cancellations.pop(branch, None)
    return postponed if is_cancelling(branch) else None
