"""A frame that the session resends until the broker acknowledges it."""

from dataclasses import dataclass, field
from typing import Any

import grpc

from agenthub.futures import Answer
from agenthub.v1 import session_pb2

RESOURCE_EXHAUSTED = grpc.StatusCode.RESOURCE_EXHAUSTED.value[0]


@dataclass
class Unacknowledged:
    """Keeps duplicate checks truthful across resends: a task must not be reported as a duplicate of its own copy."""

    frame: session_pb2.ClientFrame
    answer: Answer[Any]
    feature: str = ""
    """What the frame uses of feature level 3, if anything. An older broker would ignore those fields."""
    _in_transit: bool = False
    # The duplicate checks from the acks of earlier tries.
    _known: session_pb2.PublishAck = field(default_factory=session_pb2.PublishAck)

    def next_try(self) -> session_pb2.ClientFrame:
        """The frame to send now."""
        if self._in_transit:
            self._check_only(set())
        self._in_transit = True
        return self.frame

    def refused_temporarily(self, ack: session_pb2.PublishAck) -> None:
        """Records an ack with a temporary refusal, after which the whole batch is resent."""
        self._known.duplicates.extend(ack.duplicates)
        self._known.created.extend(ack.created)
        # After any other refusal, such as UNAVAILABLE, the task may have been stored.
        self._check_only({refusal.index for refusal in ack.refused if refusal.code == RESOURCE_EXHAUSTED})
        self._in_transit = False

    def accepted(self, ack: session_pb2.PublishAck) -> session_pb2.PublishAck:
        """The final ack, completed with the answers to earlier tries."""
        ack.MergeFrom(self._known)
        return ack

    def _check_only(self, indexes: set[int]) -> None:
        if any(publish.check_duplicates for publish in self.frame.publish):
            # A copy, because the earlier frame may still be queued for sending.
            self.frame = session_pb2.ClientFrame(publish=self.frame.publish)
            checked = self.frame.publish[0].check_duplicates
            checked[:] = [index for index in checked if index in indexes]
