"""The unary calls that only the holder of a task can make."""

import random
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import CancelledError
from typing import Any

import grpc

from agenthub._base.abort import Aborted
from agenthub._base.errors import HubError
from agenthub._connection.link import Link
from agenthub._steps import time_limits
from agenthub.v1 import broker_pb2, session_pb2, stream_pb2

TRANSIENT_CODES = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    # The owner of the task does not know the lease yet. If the lease is lost, the session gets an abort.
    grpc.StatusCode.ABORTED,
    # The token has expired. The session gets a new one, or ends.
    grpc.StatusCode.UNAUTHENTICATED,
}


class LeaseCalls:
    """Each call blocks, and outlasts outages. It raises CancelledError after an abort, and HubError if it is refused."""

    def __init__(self, link: Link, mailbox: str, delivery: session_pb2.Delivery, aborted: Aborted) -> None:
        self._link = link
        self._mailbox = mailbox
        self._delivery = delivery
        self._aborted = aborted
        self.refusals: list[BaseException] = []
        """The errors that the calls have raised."""

    def journal_events(self) -> Iterator[stream_pb2.StreamEvent]:
        """The events that the task had at its delivery. Makes calls only for those that the delivery lacks."""
        task = self._delivery.task
        start = task.continuation.journal
        yield from map(stream_pb2.StreamEvent.FromString, start.events)
        after = len(start.events)
        while after < start.event_count:
            for event in self.events_after(after, omit_output=True):
                if after < start.event_count:
                    yield event
                after = event.omitted_output.last_number or after + 1

    def events_after(
        self, after: int, is_cancelled: Callable[[], bool] = lambda: False, *, omit_output: bool = False
    ) -> Sequence[stream_pb2.StreamEvent]:
        """The next page of events, of which at least one must exist."""
        request = broker_pb2.ReadJournalRequest(
            mailbox=self._mailbox, task_id=self._delivery.task.id, after=after, omit_output=omit_output
        )
        # An empty page comes from a broker that does not have the rest of the journal yet.
        page = self._call(lambda: self._link.broker.ReadJournal, request, is_cancelled, lambda page: bool(page.events))
        return list(page.events)

    def wait_ends(self, after: int, is_cancelled: Callable[[], bool]) -> broker_pb2.ReadWaitEndsResponse:
        """The waits that have ended after that event. If there are none, the broker waits a few seconds."""
        request = broker_pb2.ReadWaitEndsRequest(mailbox=self._mailbox, after=after)
        response: broker_pb2.ReadWaitEndsResponse = self._call(
            lambda: self._link.broker.ReadWaitEnds, request, is_cancelled
        )
        return response

    def reserve(self, step_id: str, cost: int, is_cancelled: Callable[[], bool], *, has_slot: bool) -> bool:
        """Returns True when the budget and the throttles have room for the estimate of a step.

        Returns False if the handler has a slot, and should give it up to wait for a limit of its fairness key.
        """
        request = broker_pb2.ReserveCostRequest(mailbox=self._mailbox, step=step_id, cost=cost)
        while not (response := self._call(lambda: self._link.broker.ReserveCost, request, is_cancelled)).reserved:
            if has_slot and response.waits_for_key:
                return False
        return True

    def _call(
        self,
        method: Callable[[], Callable[..., Any]],
        request: broker_pb2.ReadJournalRequest | broker_pb2.ReserveCostRequest | broker_pb2.ReadWaitEndsRequest,
        is_cancelled: Callable[[], bool] = lambda: False,
        is_usable: Callable[[Any], bool] = lambda _: True,
    ) -> Any:
        request.lease.session_id, request.lease.lease = self._link.session_id, self._delivery.lease
        pause_s = time_limits.MIN_LEASE_CALL_PAUSE_S
        while not self._aborted.is_set() and not is_cancelled():
            try:
                if is_usable(response := self._link.call(method, request, retry_s=0)):
                    return response
            except HubError as error:
                if error.code not in TRANSIENT_CODES and not self._aborted.is_set():
                    self.refusals.append(error)
                    raise
            self._aborted.wait(pause_s * random.uniform(0.5, 1))
            pause_s = min(2 * pause_s, time_limits.MAX_LEASE_CALL_PAUSE_S)
        raise CancelledError("the task was aborted")
