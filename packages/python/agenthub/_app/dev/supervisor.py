"""Keeps one worker with the current source running."""

import time
from collections.abc import Callable, Sequence
from pathlib import Path

from agenthub._app.dev.worker_process import NEEDS_CHANGE, WorkerProcess
from agenthub._app.exits import GRACEFUL
from agenthub._base.logs import log

# How long a replaced worker may delay the next one, which may need its ports or files, in seconds.
HANDOVER_S = 1
# The least time between two starts without a change, in seconds.
RESTART_S = 1


class Supervisor:
    """Replaces the worker after a change or a crash. A replaced worker finishes its tasks beside the new one."""

    def __init__(self, start_worker: Callable[[], WorkerProcess]) -> None:
        self._start_worker = start_worker
        self._workers: list[WorkerProcess] = []
        self._current: WorkerProcess | None = None

    def start(self) -> None:
        self._current = self._start_worker()
        self._workers = [*self.running(), self._current]
        log.info("started worker %d", self._current.pid)

    def reload(self, changed: Sequence[Path]) -> None:
        others = f" and {len(changed) - 1} more" if len(changed) > 1 else ""
        log.info("restarting, because %s%s changed", changed[0].name, others)
        if self._current:
            self._current.stop(GRACEFUL)
            self._current.wait(HANDOVER_S)
        self.start()

    def check(self) -> None:
        """Replaces a worker that has ended, unless another one would fail in the same way."""
        worker = self._current
        if not worker or (code := worker.exit_code) is None:
            return
        if code == NEEDS_CHANGE:
            log.error("the app can't run; waiting for a change of its files")
            self._current = None
        elif time.monotonic() >= worker.started_at + RESTART_S:
            cause = f"was killed by signal {-code}" if code < 0 else f"has exited with code {code}"
            log.warning("worker %d %s; starting another one", worker.pid, cause)
            self.start()

    def running(self) -> list[WorkerProcess]:
        return [worker for worker in self._workers if worker.exit_code is None]
