"""When a request waits at the broker and when it polls, with a pool whose subscriptions follow a script."""

import asyncio
from concurrent.futures import Future

import grpc
import pytest

from agenthub import HubError
from agenthub._queries import progress_readers
from agenthub._queries.progress_readers import ProgressReaders
from agenthub._queries.reader_connection import unavailable
from agenthub._queries.subscriptions import CREDIT_BYTES, Subscription
from agenthub.v1.broker_pb2 import ReadEventsResponse

NOTHING_NEW = ReadEventsResponse(progress={})
REPORT = ReadEventsResponse(progress={"percent": 7, "updated_at_ms": 1})


class Pool:
    """`submit` runs a reader to its end. Each page costs a quarter of the credit."""

    def __init__(self, *script):
        self.script = list(script)
        self.open = self.credit = 0

    def submit(self, coroutine):
        future = Future()
        future.set_result(asyncio.run(coroutine))
        return future

    async def subscribe(self, request, on_page):
        assert request.progress_only
        self.open += 1
        return Subscription(None, asyncio.create_task(self._play(on_page)), self._add_credit, self._stop)

    async def _play(self, on_page):
        while self.script and (step := self.script.pop(0)):
            if isinstance(step, Exception):
                raise step
            on_page(step, CREDIT_BYTES // 4)

    def _add_credit(self, size):
        self.credit += size

    def _stop(self):
        self.open -= 1


def failure(code):
    return HubError("refused", grpc.StatusCode[code])


def start(readers, seen, is_wanted=True):
    return readers.start(
        "a", "b", lambda report: seen.append(report.percent), lambda: is_wanted, lambda: seen.append("end")
    )


@pytest.fixture(autouse=True)
def no_pause(monkeypatch):
    monkeypatch.setattr(progress_readers, "MIN_INTERVAL_S", 0)


@pytest.mark.parametrize(
    ("ending", "calls_again"),
    [
        (None, True),
        (failure("NOT_FOUND"), True),
        (unavailable("lost"), True),
        (TimeoutError(), True),
        (failure("PERMISSION_DENIED"), False),
        (failure("RESOURCE_EXHAUSTED"), False),
    ],
)
def test_only_a_refusal_prevents_the_next_call(ending, calls_again):
    pool, seen = Pool(NOTHING_NEW, REPORT, ending), []
    readers = ProgressReaders(pool)
    assert start(readers, seen)
    assert seen == [7, "end"]
    assert pool.open == 0
    assert start(readers, []) == calls_again


def test_a_call_ends_when_its_task_is_no_longer_wanted():
    seen = []
    start(ProgressReaders(Pool(REPORT)), seen, is_wanted=False)
    assert seen == ["end"]


def test_a_reader_returns_the_credit_of_reports_and_of_empty_pages():
    pool = Pool(*[NOTHING_NEW, REPORT] * 4)
    start(ProgressReaders(pool), [])
    assert pool.credit == 2 * CREDIT_BYTES
