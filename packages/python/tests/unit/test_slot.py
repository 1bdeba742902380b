"""The slot of one handler, with a broker and a worker whose answers the test controls."""

import threading
from types import SimpleNamespace

import pytest

from agenthub._base.abort import Aborted
from agenthub._workers.output import Output
from agenthub._workers.slot import LocalSlot, Slot
from agenthub.v1.session_pb2 import SLOT_CHANGE_ACQUIRE as ACQUIRE
from agenthub.v1.session_pb2 import SLOT_CHANGE_RELEASE as RELEASE
from agenthub.v1.session_pb2 import Write


class Lease:
    def __init__(self):
        self.lock = threading.RLock()
        self.link = SimpleNamespace(mutex=self.lock)
        self.aborted = Aborted()
        self.output = Output(self, b"lease", self.aborted)
        self.resumes = []
        self.is_unthrottled = False
        local = LocalSlot(self.resumes.clear, self.resumes.append)
        self.slot = Slot(local, self.output, self.aborted, lambda: self.is_unthrottled)
        self.changes = []
        self.unanswered = []

    def send_reliably(self, item):
        self.changes.append(Write.FromString(item.data).slot)
        self.unanswered.append(item)

    def acknowledge_all(self):
        while self.unanswered:
            item = self.unanswered.pop()
            item.on_answer(item)


@pytest.fixture
def lease():
    """A handler that has given up its slot for the wait `a`."""
    lease = Lease()
    lease.slot.begin_wait("a")
    lease.acknowledge_all()
    return lease


def test_without_a_throttle_the_last_wait_needs_only_a_local_slot(lease):
    lease.is_unthrottled = True
    continues = lease.slot.end_wait("a")
    assert not continues.done()
    lease.resumes.pop()()
    assert continues.done()
    assert (lease.changes, len(lease.unanswered)) == ([RELEASE, ACQUIRE], 1)


def test_the_last_wait_ends_after_the_ack_and_then_a_local_slot(lease):
    lease.slot.begin_wait("b")
    assert lease.slot.end_wait("a").done()
    last = lease.slot.end_wait("b")
    assert (lease.changes, lease.resumes) == ([RELEASE, ACQUIRE], [])
    lease.acknowledge_all()
    assert not last.done()
    lease.resumes.pop()()
    assert last.done()


@pytest.mark.parametrize("is_acknowledged", [False, True])
def test_a_new_wait_ends_the_acquisition(lease, is_acknowledged):
    first = lease.slot.end_wait("a")
    if is_acknowledged:
        lease.acknowledge_all()
    lease.slot.begin_wait("b")
    assert first.done()
    lease.acknowledge_all()
    assert (lease.changes, lease.resumes) == ([RELEASE, ACQUIRE, RELEASE], [])


def test_an_abort_ends_the_acquisition_without_a_local_slot(lease):
    last = lease.slot.end_wait("a")
    lease.aborted.set()
    lease.slot.close()
    assert last.done()
    assert lease.resumes == []


def test_a_handler_that_has_returned_takes_no_slot(lease):
    lease.output.end()
    assert lease.slot.end_wait("a").done()
    assert lease.changes == [RELEASE]
