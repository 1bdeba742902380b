"""Merges the progress reports that the broker pushes with those that are polled."""

from agenthub.v1 import task_pb2


class LatestProgress:
    """Accepts each report once, and never an older one after a newer one.

    Each source is in order by itself. Between the sources only the timestamp decides, and reports may share one.
    """

    def __init__(self) -> None:
        self.report: task_pb2.Progress | None = None
        self._was_polled = False

    def accept(self, report: task_pb2.Progress, *, polled: bool) -> bool:
        """Whether the report is new. If so, it becomes `report`."""
        latest = self.report
        if latest is None or report.updated_at_ms > latest.updated_at_ms:
            is_new = True
        elif polled:
            is_new = self._was_polled and report.updated_at_ms == latest.updated_at_ms and report != latest
        else:
            is_new = not self._was_polled
            if report == latest:
                # The pushes have caught up.
                self._was_polled = False
        if is_new:
            self.report, self._was_polled = report, polled
        return is_new
