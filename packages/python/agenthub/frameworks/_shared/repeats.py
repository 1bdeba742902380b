"""Calls the hook of a finished step again, for what it changes in memory.

Example: `on_handoff` looks an account up in a step, and puts it into the context. A later run has a new context. So the
hook runs again, and its step returns the recorded account.
"""

from typing import Any

from agenthub._steps.journal import RecordedStep
from agenthub._steps.wait_records import RecordedWait
from agenthub._workers.job import Job
from agenthub._workers.steps.branches import current_branch
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.scope import Scope, current_scope
from agenthub.frameworks._shared.calling import Function, resolved
from agenthub.frameworks._shared.changes import report_change
from agenthub.frameworks._shared.refusals import run_of


class NewCall(Exception):
    """Ends a hook that makes a call which its finished step lacks."""


class FinishedScope(Scope):
    """Has the id of the step, so that its calls find their records. It starts no step or wait, and emits nothing."""

    has_new_call = False

    def enter(self, call: Call, record: RecordedStep | RecordedWait | None = None, sleeps_before: int = 0) -> None:
        if not (record or call.is_subtask or self.turns.order.has_entry(call.id)):
            self.has_new_call = True
            raise NewCall
        if isinstance(record, RecordedStep):
            # The record of the hook's step has these chunks too, and has already repeated them.
            record.chunks = ()
        super().enter(call, record, sleeps_before)
        call.must_exist = call.is_subtask

    def drops_chunk(self) -> bool:
        return True


async def call_again(job: Job, step_id: str, name: str, hook: Function) -> Any:
    """Returns the hook's new value, or None if a new call has ended the hook."""
    run, value = run_of(job), None
    outer = run.call_scope()
    scope = FinishedScope(outer.shared, outer.span, outer, step_id, name)
    scope.owner, token = current_branch(), current_scope.set(scope)
    try:
        value = await resolved(hook())
    except Exception:
        if not scope.has_new_call:
            raise
    finally:
        current_scope.reset(token)
        with run.lock:
            scope.close()
            scope.is_complete = True
    if scope.has_new_call:
        await report_change(job, f"the function of the finished step {name!r} makes a new call")
    return value


async def report_lost_change(job: Job, name: str, place: str = "memory") -> None:
    cure = "keep it in a database, or as plain data in the agent's deps or context, and declare it with `state`"
    await report_change(job, f"this run lacks what {name!r} has changed in {place}", cure)
