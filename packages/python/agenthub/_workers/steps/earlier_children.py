"""Asks the broker for the sub-tasks of earlier runs, where the journal has no markers for them."""

from collections import defaultdict

from agenthub._base.errors import HubError
from agenthub._base.futures import HubFuture, running_future
from agenthub._base.threads import Threads
from agenthub._connection.link import Link
from agenthub._steps.progress import RecordedCall
from agenthub.v1 import broker_pb2, session_pb2, task_pb2

UNSUCCESSFUL = (
    broker_pb2.TASK_STATE_FAILED,
    broker_pb2.TASK_STATE_DEAD,
    broker_pb2.TASK_STATE_CANCELLED,
    broker_pb2.TASK_STATE_EXPIRED,
)


class EarlierChildren:
    """Those of one run. Call all methods with the lock of the session held."""

    def __init__(self, link: Link, threads: Threads, delivery: session_pb2.Delivery) -> None:
        self._link, self._threads, self._delivery = link, threads, delivery
        continuation = delivery.task.continuation
        has_run = delivery.attempt > 1 or continuation.HasField("journal") or continuation.redelivered
        self.are_due = has_run and not (continuation.HasField("state") or continuation.inputs)
        """Whether they take the place of the recorded calls, because the task has had a run, but has recorded none."""
        self.lookup: HubFuture[None] | None = None
        self.ids: set[str] = set()
        # By mailbox and by having a key: those that the run has not called, and that may have had an effect.
        self._uncalled: defaultdict[tuple[str, bool], set[str]] = defaultdict(set)
        self._called: set[str] = set()
        # The mailboxes to which the run has sent a key. Such a loop may skip its other items.
        self._loops: set[str] = set()

    def look_up(self) -> None:
        if not self.lookup:
            self.lookup = done = running_future()
            self._threads.run(lambda: self._read(done))

    def called(self, child: task_pb2.Task) -> None:
        if self.are_due:
            self._called.add(child.id)
            for has_key in (False, True):
                self._uncalled[child.to, has_key].discard(child.id)
            if child.parent.has_key:
                self._loops.add(child.to)

    def blocker(self, child: task_pb2.Task) -> RecordedCall | None:
        """An earlier sub-task that this new one may repeat with another payload."""
        left = self._uncalled[child.to, False] or (child.to not in self._loops and self._uncalled[child.to, True])
        return RecordedCall("", "request", child.to, "", None) if self.are_due and left else None

    def _read(self, done: HubFuture[None]) -> None:
        query = broker_pb2.GetTaskTreeRequest(mailbox=self._delivery.task.to, task_id=self._delivery.task.id)
        try:
            tasks = self._link.call(lambda: self._link.broker.GetTaskTree, query).tasks
        except (HubError, RuntimeError, ValueError):  # The last two: the hub or its channel has closed.
            tasks = ()
        with self._link.mutex:
            for each in (each for each in tasks if each.depth == 1):
                self.ids.add(each.id)
                is_current = each.accepted_at_ms >= self._delivery.accepted_at_ms
                if is_current and each.state not in UNSUCCESSFUL and each.id not in self._called:
                    self._uncalled[each.mailbox, each.has_key].add(each.id)
            done.set_result(None)
