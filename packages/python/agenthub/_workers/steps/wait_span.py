"""Gives each wait one span, however often its handler runs."""

import time
from contextlib import nullcontext

from agenthub._base.abort import current_abort
from agenthub._tasks.tracing import EndedWait
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.scope import Scope
from agenthub.v1 import stream_pb2


def trace_wait(run: Run, scope: Scope, call: Call) -> None:
    """Records the span of a wait whose outcome the call has got, unless an earlier run or try may have got it."""
    with run.lock:
        wait, mark = run.journal.wait_records.by_id.get(call.id), run.journal.mark
        if call.handed is None or not wait or not wait.ended or wait.is_traced:
            return
        wait.is_traced = True
    start = run.delivery.task.continuation.journal
    # Only the first run after a suspension knows how far the previous run has come.
    is_past_suspension = (
        start.continues_attempt
        and run.journal.progress_number == mark.number
        and scope.id in mark.positions
        and not mark.covers(scope.id, call.handed, call.id, wait.end_number)
    )
    if wait.end_number <= start.event_count and not is_past_suspension:
        return
    start_ns, end_ns = wait.opened.at_ms * 1_000_000, wait.ended.at_ms * 1_000_000
    if not start_ns:
        # This run has opened the wait, and does not know the broker's time of that.
        end_ns = time.time_ns()
        start_ns = end_ns - int((time.monotonic() - call.called_at) * 1e9)
    end = stream_pb2.WaitEnd.Name(wait.ended.end).removeprefix("WAIT_END_").lower()
    with nullcontext() if current_abort.get() is run.aborted else scope.span.activate():
        run.traces.wait(EndedWait(call.id, call.label[0], call.name, end, start_ns, end_ns))
