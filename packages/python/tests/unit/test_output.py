"""The writes of one lease, with a session whose acks the test controls."""

import asyncio
import threading
from concurrent.futures import CancelledError, ThreadPoolExecutor
from types import SimpleNamespace

import grpc
import pytest
from waiting import TIMEOUT_S, until

from agenthub import HubError, PermanentError
from agenthub._base.abort import Aborted
from agenthub._workers.output import MAX_PENDING_WRITES, WRITE_BYTES, Output
from agenthub.v1.session_pb2 import Write
from agenthub.v1.task_pb2 import Content

LARGE = Content(data=bytes(WRITE_BYTES))


class Session:
    def __init__(self):
        self.lock = threading.RLock()
        self.link = SimpleNamespace(check_process=lambda: None)
        self.aborted = Aborted()
        self.output = Output(self, b"lease", self.aborted)
        self.writes = []
        self.unanswered = []

    def send_reliably(self, item):
        self.writes.append(Write.FromString(item.data))
        self.unanswered.append(item)

    def abort(self, leases):
        self.aborted.set()

    def acknowledge(self, error=None):
        item = self.unanswered.pop()
        item.error = error
        item.on_answer(item)


@pytest.fixture
def session():
    return Session()


def on_loop(function, *args):
    """On an event loop, `emit` and `save` return their answer without blocking."""

    async def call():
        return function(*args)

    return asyncio.run(call())


def test_what_is_added_while_a_write_is_in_flight_forms_the_next_write(session):
    for text in "abc":
        session.output.emit(Content(text=text))
    saves = [
        on_loop(session.output.save, state) for state in (Content(data=b"old", content_type="a/b"), Content(text="new"))
    ]
    assert len(session.writes) == 1
    session.acknowledge()
    written = [(each.number, [chunk.text for chunk in each.chunks], each.state) for each in session.writes]
    assert written == [(1, ["a"], Content()), (2, ["b", "c"], Content(text="new"))]
    assert not any(each.done() for each in saves)
    session.acknowledge()
    assert all(each.done() for each in saves)


def test_a_chunk_from_the_callback_of_a_save_is_sent_once(session):
    saved = on_loop(session.output.save, Content(text="state"))
    saved.add_done_callback(lambda _: session.output.emit(Content(text="a")))
    session.acknowledge()
    assert [each.number for each in session.writes] == [1, 2]


def test_many_empty_chunks_are_split_into_writes_of_bounded_size(session):
    def emit_many():
        for _ in range(WRITE_BYTES // 2):
            session.output.emit(Content(text=""))

    on_loop(emit_many)
    while session.unanswered:
        session.acknowledge()
    assert sum(len(each.chunks) for each in session.writes) == WRITE_BYTES // 2
    assert max(each.ByteSize() for each in session.writes) <= WRITE_BYTES


def test_a_coroutine_has_to_wait_only_while_too_many_writes_are_pending(session):
    answers = [on_loop(session.output.emit, LARGE) for _ in range(MAX_PENDING_WRITES + 1)]
    assert [each.done() for each in answers] == [True] * MAX_PENDING_WRITES + [False]
    session.acknowledge()
    assert answers[-1].done()


def test_an_abort_wakes_a_blocked_thread_and_stops_the_writes(session):
    for _ in range(MAX_PENDING_WRITES):
        session.output.emit(LARGE)
    with ThreadPoolExecutor() as pool:
        blocked = pool.submit(session.output.emit, LARGE)
        until(lambda: len(session.output._pending) > MAX_PENDING_WRITES)
        session.aborted.set()
        assert isinstance(blocked.exception(TIMEOUT_S), CancelledError)
    session.acknowledge()
    assert len(session.writes) == 1


@pytest.mark.parametrize(
    ("code", "raised", "is_aborted"),
    [(grpc.StatusCode.RESOURCE_EXHAUSTED, PermanentError, False), (grpc.StatusCode.ABORTED, CancelledError, True)],
)
def test_after_a_refused_write_both_emit_and_finish_raise(session, code, raised, is_aborted):
    session.output.emit(Content(text="a"))
    session.acknowledge(HubError("refused", code))
    with pytest.raises(raised):
        session.output.emit(Content(text="b"))
    with pytest.raises(raised):
        session.output.finish()
    assert session.aborted.is_set() == is_aborted
