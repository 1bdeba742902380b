"""Notices that tasks can't start because the event loop of their worker is blocked."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from agenthub._base.abort import Aborted
from agenthub._base.event_loops import MustRun, call_on_loop
from agenthub._connection.session import Session

# After so many checks without a reaction, a loop counts as blocked. `Session.soon` makes about one check a second. Unlike
# a time, this count does not grow while the whole process is paused.
BLOCKED_CHECKS = 5
# The time limit of a task that waits for the loop, in seconds. Each check renews it, and the start restores the task's own.
WAITING_LIMIT_S = 20


@dataclass(slots=True)
class Start:
    """The pending start of a handler."""

    lease: bytes
    loop: asyncio.AbstractEventLoop
    is_extended: bool = False


class LoopWatch:
    """Probes the loop while async handlers wait for their start. The lock of the session guards its state.

    The callbacks are called with that lock held. `on_blocked` must abort the tasks that have not started, and
    `on_running` is called whenever the loop has run a probe.
    """

    def __init__(self, session: Session, on_blocked: Callable[[], None], on_running: Callable[[], None]) -> None:
        self._session = session
        self._on_blocked, self._on_running = on_blocked, on_running
        # By the signal of each task, oldest first.
        self._unstarted: dict[Aborted, Start] = {}
        self._is_scheduled = False
        # The loop that has not yet run its probe, and the number of checks since then.
        self._probed: asyncio.AbstractEventLoop | None = None
        self._checks = 0
        self._max_checks = BLOCKED_CHECKS

    @property
    def leases(self) -> list[bytes]:
        """Those of the tasks that have not started."""
        return [start.lease for start in self._unstarted.values()]

    def expect(self, aborted: Aborted, lease: bytes, loop: asyncio.AbstractEventLoop) -> None:
        """Called before a handler is passed to the loop."""
        with self._session.link.mutex:
            if not aborted.is_set():
                self._unstarted[aborted] = Start(lease, loop)
                self._schedule()

    def claim(self, aborted: Aborted) -> None:
        """Called on the loop, just before the handler. Raises CancelledError if the task is no longer this worker's."""
        with self._session.link.mutex:
            if aborted.is_set():
                raise asyncio.CancelledError("the task was aborted before its start")
            self._max_checks = BLOCKED_CHECKS
            if (start := self._unstarted.pop(aborted, None)) and start.is_extended:
                self._session.extend(start.lease, 0)

    def forget(self, aborted: Aborted) -> bool:
        """Returns whether the task was waiting for its start. Called with the lock held."""
        return self._unstarted.pop(aborted, None) is not None

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._session.soon(self._check)

    def _check(self) -> None:
        self._is_scheduled = False
        if not self._unstarted:
            return
        self._schedule()
        for start in self._unstarted.values():
            start.is_extended = True
            self._session.extend(start.lease, WAITING_LIMIT_S)
        loop = next(iter(self._unstarted.values())).loop
        if loop is not self._probed:
            self._probed, self._checks = loop, 0
            call_on_loop(loop, MustRun(self._probe))
            return
        self._checks += 1
        if self._checks >= self._max_checks:
            # A loop that runs only briefly between long blocks would otherwise give back each task, and never start one.
            self._max_checks *= 2
            self._on_blocked()

    def _probe(self) -> None:
        with self._session.lock:
            self._probed = None
            self._on_running()
