"""Records the position of a parent whose sub-task waits for an answer or sleeps.

Such a parent is not suspended, but a deployment can change it just as well. A sub-task that is only slow does not count:
its parent may request in any order.
"""

import contextlib
import time
from functools import partial

from agenthub._base.errors import HubError
from agenthub._base.threads import Threads
from agenthub._base.timers import Timer
from agenthub._connection.link import Link
from agenthub._steps import time_limits
from agenthub._steps.handler_options import HandlerOptions
from agenthub._steps.progress import IDLE_PREFIX
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.scope import Scope
from agenthub.v1 import broker_pb2, stream_pb2


class IdleParent:
    """The lock of the session guards its state. Call `start` and `stop` with that lock held."""

    def __init__(self, root: Scope, link: Link, threads: Threads, options: HandlerOptions) -> None:
        self._root, self._link, self._threads = root, link, threads
        self._is_stopped = options.on_change == "continue"
        self._timer: Timer | None = None
        self._round_s = time_limits.FIRST_LOOKUP_ROUND_S
        self._lookups = 0
        self._recorded: list[stream_pb2.HandOver] = []

    def start(self) -> None:
        """Called when the broker has accepted a request."""
        self._round_s = time_limits.FIRST_LOOKUP_ROUND_S
        self._schedule()

    def stop(self) -> None:
        self._is_stopped = True
        if self._timer:
            self._timer.cancel()

    def _schedule(self, pending: int = 1) -> None:
        if self._timer:
            self._timer.cancel()
        if not self._is_stopped:
            delay_s = max(time_limits.FIRST_LOOKUP_ROUND_S, self._round_s / pending)
            self._timer = self._threads.timers.at(time.monotonic() + delay_s, self._check)

    def _check(self) -> None:
        with self._root.shared.lock:
            self._round_s = min(2 * self._round_s, time_limits.MAX_LOOKUP_ROUND_S)
            if requests := self._awaiting()[0]:
                self._threads.run(partial(self._look_up, requests[self._lookups % len(requests)]))
                self._lookups += 1
            else:
                self._schedule()

    def _look_up(self, request: Call) -> None:
        query = broker_pb2.GetTaskRequest(mailbox=request.label[1], task_id=request.name, explain=True)
        waits = False
        # The next round repeats a failed lookup.
        with contextlib.suppress(HubError):
            waits = self._link.call(lambda: self._link.broker.GetTask, query, retry_s=0).wait.handler_waits
        with self._root.shared.lock:
            requests, positions = self._awaiting()
            if waits and request in requests:
                self._recorded = positions
                self._root.shared.recorder.idle_positions(positions)
            self._schedule(len(requests) or 1)

    def _awaiting(self) -> tuple[list[Call], list[stream_pb2.HandOver]]:
        """The pending requests, and the position of each scope, with that of the handler last.

        Both are empty if the handler does anything else, or has not passed the position that the journal has.
        """
        scopes, requests, positions = [self._root], [], []
        for scope in scopes:
            if not scope.pending() or scope.turns.is_closed or scope.turns.is_busy:
                return [], []
            for call in scope.pending():
                if call.blocked:
                    # An open wait counts as idle. Example: a sleep races with a step that awaits a sub-task. That step
                    # keeps the task from being suspended, so no suspension records the position.
                    continue
                if call.kind == "request" and call.has_started:
                    requests.append(call)
                elif call.kind == "step" and call.id in scope.inner:
                    scopes.append(scope.inner[call.id])
                else:
                    return [], []
            order = scope.turns.order
            positions.append(stream_pb2.HandOver(id=IDLE_PREFIX + scope.id, position=order.handed, calls=order.calls))
        positions.reverse()
        is_behind = all(scope.catch_up and not scope.catch_up.is_done for scope in scopes)
        return ([], []) if is_behind or positions == self._recorded else (requests, positions)
