"""When the cost of a lease is sent, with a session whose timer the test controls."""

import threading
from unittest.mock import MagicMock

import pytest

from agenthub import Job
from agenthub._base.abort import Aborted
from agenthub._workers.reported_cost import ReportedCost
from agenthub.v1.session_pb2 import Delivery, Write


class Session:
    def __init__(self):
        self.lock = threading.RLock()
        self.aborted = Aborted()
        self.held = {b"lease": self.aborted}
        self.cost = ReportedCost(self, b"lease", self.aborted)
        self.cost.is_sent_early = True
        self.timers, self.writes = [], []
        self.soon = self.timers.append

    def send_reliably(self, item):
        self.writes.append(Write.FromString(item.data))

    def pass_a_second(self):
        while self.timers:
            self.timers.pop()()

    def next_write(self):
        write = Write()
        self.cost.attach_to(write)
        return write


@pytest.fixture
def session():
    return Session()


def test_a_write_takes_the_sum_only_if_it_has_changed(session):
    session.cost.add(0)
    assert [session.next_write(), session.next_write()] == [Write(cost=0), Write()]
    session.pass_a_second()
    assert session.writes == []


def test_without_a_write_the_sum_goes_out_within_a_second_and_at_an_abort(session):
    session.cost.add(1)
    session.cost.add(2)
    session.pass_a_second()
    session.cost.add(3)
    session.held.clear()
    session.aborted.set()
    assert session.writes == [Write(lease=b"lease", cost=3), Write(lease=b"lease", cost=6)]


def test_nothing_is_sent_after_the_settlement(session):
    session.cost.add(1)
    session.held.clear()
    session.pass_a_second()
    assert session.writes == []


def test_a_job_that_a_test_has_constructed_takes_reports():
    job = Job(MagicMock(), Delivery(), threading.Event(), None)
    job.report_cost(5)
    assert job._output.cost.total == 5
