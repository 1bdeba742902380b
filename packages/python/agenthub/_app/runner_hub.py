"""The hub of the `run` command."""

import os

from agenthub._base.logs import log
from agenthub._hub import Hub

# How long the first connection may take without a warning, in seconds.
CONNECT_WARNING_S = 2
POLL_S = 1


class RunnerHub(Hub):
    """A hub, with the members that only the runner uses."""

    def report_connections(self, mailboxes: str) -> None:
        """Logs each connection, until the session has ended. The session itself logs why a connection has ended."""
        link, reported = self._link, 0
        with link.lock:
            is_answered = link.lock.wait_for(lambda: link.welcomed or link.terminated.is_set(), CONNECT_WARNING_S)
        if not is_answered:
            log.warning(
                "waiting for a broker at %s; set another address with --broker, or start a broker with --dev",
                link.route.address,
            )
        while not link.terminated.is_set():
            if link.welcomed and link.incarnation > reported:
                reported = link.incarnation
                log.info("worker %d is connected to %s, for %s", os.getpid(), link.route.address, mailboxes)
            # A wait on the lock would wake this thread for each frame.
            link.terminated.wait(POLL_S)

    def abandon(self) -> None:
        """Requeues all tasks without using an attempt, and closes the hub without waiting for the handlers."""
        with self._session.lock:
            self._session.abort(list(self._session.held))
            self._session.lock.notify_all()
        self.close(0)
