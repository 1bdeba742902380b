"""Begins the journal of a parent whose sub-task waits for an answer or sleeps, which records the parent's calls.

Such a parent is not suspended, because its effects may be outside steps, but a deployment can change it just as well.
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
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.scope import Scope
from agenthub.v1 import broker_pb2


class IdleParent:
    """The lock of the session guards its state. Call `start` and `stop` with that lock held."""

    def __init__(self, root: Scope, link: Link, threads: Threads, options: HandlerOptions) -> None:
        self._root, self._link, self._threads = root, link, threads
        self._is_stopped = options.on_change == "continue"
        self._timer: Timer | None = None
        self._round_s = time_limits.FIRST_LOOKUP_ROUND_S
        self._lookups = 0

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
        if not self._is_stopped and not self._root.shared.recorder.has_begun:
            delay_s = max(time_limits.FIRST_LOOKUP_ROUND_S, self._round_s / pending)
            self._timer = self._threads.timers.at(time.monotonic() + delay_s, self._check)

    def _check(self) -> None:
        with self._root.shared.lock:
            self._round_s = min(2 * self._round_s, time_limits.MAX_LOOKUP_ROUND_S)
            if requests := self._requests():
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
            if waits and not self._is_stopped:
                self._root.shared.recorder.begin_call(is_subtask=False)
            self._schedule(len(self._requests()) or 1)

    def _requests(self) -> list[Call]:
        return [call for call in self._root.pending() if call.kind == "request" and call.has_started]
