"""The calls of a task's holder, with a scripted connection."""

from concurrent.futures import CancelledError
from unittest.mock import MagicMock

import pytest

from agenthub._workers.steps.lease_calls import LeaseCalls
from agenthub.v1.broker_pb2 import ReadJournalResponse
from agenthub.v1.session_pb2 import Delivery
from agenthub.v1.stream_pb2 import Step, StreamEvent

EVENTS = [StreamEvent(step=Step(id=each)) for each in "ab"]


def read_journal(pages, aborted):
    link = MagicMock(session_id="session")
    link.call.side_effect = [ReadJournalResponse(events=page) for page in pages]
    delivery = Delivery()
    delivery.task.continuation.journal.event_count = len(EVENTS)
    return list(LeaseCalls(link, "type:a", delivery, aborted).journal_events())


def test_an_empty_page_of_the_journal_is_read_again_after_a_pause():
    aborted = MagicMock(is_set=lambda: False)
    assert read_journal([EVENTS[:1], [], [], EVENTS[1:]], aborted) == EVENTS
    assert aborted.wait.call_count == 2


def test_an_abort_ends_the_wait_for_the_rest_of_the_journal():
    aborted = MagicMock(is_set=lambda: aborted.wait.called)
    with pytest.raises(CancelledError):
        read_journal([[]], aborted)
