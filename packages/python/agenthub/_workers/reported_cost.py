"""Sums up what a handler reports as cost, and tells the broker before the task ends."""

from agenthub._base.abort import Aborted
from agenthub._connection.send_queue import Item
from agenthub._connection.session import Session
from agenthub._tasks.cost import MAX_COST
from agenthub.v1 import session_pb2


class ReportedCost:
    """The cost of one lease. It goes out with the next write, within a second, or at an abort, whichever is first.

    Call all methods with the lock of the session held.
    """

    total: int | None = None
    """None until the first report."""
    estimated = 0
    """The part of `total` that is the estimates of steps without a report."""
    is_sent_early = False
    """Whether the lease takes writes. Otherwise only its settlement has the cost."""
    # The total in the last numbered write, and in the last write of either kind.
    _written: int | None = None
    _sent: int | None = None

    def __init__(self, session: Session, lease: bytes, aborted: Aborted) -> None:
        self._session = session
        self._lease = lease
        self._aborted = aborted

    def add(self, cost: int, *, is_estimate: bool = False) -> None:
        if is_estimate:
            self.estimated = min(self.estimated + cost, MAX_COST)
        self.total = min((self.total or 0) + cost, MAX_COST)
        if self.is_sent_early:
            self._session.soon(self._send_if_held)
            self._aborted.on_set(self._send)

    def attach_to(self, write: session_pb2.Write) -> None:
        """Called when a write is about to be sent."""
        if self.total is not None and self.total != self._written and self.is_sent_early:
            write.cost = self._written = self._sent = self.total
            write.estimated_cost = self.estimated

    def _send_if_held(self) -> None:
        if self._lease in self._session.held:
            self._send()

    def _send(self) -> None:
        """Sends a write that has only the cost. A refusal is ignored, because the settlement has the cost too."""
        with self._session.lock:
            if self.total != self._sent:
                self._sent = self.total
                write = session_pb2.Write(lease=self._lease, cost=self.total, estimated_cost=self.estimated)
                self._session.send_reliably(Item("write", write.SerializeToString()))
