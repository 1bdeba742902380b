"""Warns when handlers that wait for `Hub.request` hold all slots of their worker."""

import time

from agenthub._base.abort import Aborted
from agenthub._base.futures import on_done
from agenthub._base.logs import log
from agenthub._connection.session import Session
from agenthub._requests.request import Request
from agenthub._steps import time_limits
from agenthub._workers.workers import Workers


class BlockedWorkers:
    """Checks the workers periodically while any handler has a request. The lock of the session guards its state."""

    def __init__(self, session: Session, workers: Workers) -> None:
        self._session = session
        self._workers = workers
        # For each pending request: the signal that identifies its handler, and when it was made.
        self._requests: dict[Request, tuple[Aborted, float]] = {}
        self._is_scheduled = False
        self._warned_attachments: set[int] = set()

    def watch(self, request: Request, handler: Aborted) -> None:
        """Counts the handler as waiting until the request is done."""
        with self._session.lock:
            self._requests[request] = handler, time.monotonic()
            if not self._is_scheduled and not self._session.closing:
                self._schedule()
        on_done(request, lambda _: self._forget(request))

    def _forget(self, request: Request) -> None:
        with self._session.lock:
            del self._requests[request]

    def _schedule(self) -> None:
        self._session.later(int(time_limits.BLOCKED_CHECK_INTERVAL_S * 1000), self._check)
        self._is_scheduled = True

    def _check(self) -> None:
        self._is_scheduled = False
        before = time.monotonic() - time_limits.BLOCKED_WARNING_DELAY_S
        waiting = {handler for handler, since in self._requests.values() if since <= before}
        for number, worker in self._workers.by_attachment.items():
            # A handler of results has no `job.request`.
            has_tasks = not worker.attach.mailbox.startswith("reply:")
            if has_tasks and number not in self._warned_attachments and worker.is_filled_by(waiting):
                self._warned_attachments.add(number)
                log.warning(
                    "all slots of the worker for %s (concurrency %d) are held by handlers that wait for hub.request, "
                    "which deadlocks if the requested tasks need this worker: use job.request, which frees the slot",
                    worker.attach.mailbox,
                    worker.attach.window,
                )
        if self._requests and not self._session.closing:
            self._schedule()
