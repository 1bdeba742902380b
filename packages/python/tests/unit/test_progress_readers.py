"""When a request waits at the broker and when it polls, with a pool whose calls follow a script."""

import asyncio
from concurrent.futures import Future

import grpc
import pytest

from agenthub._queries import progress_readers
from agenthub._queries.progress_readers import ProgressReaders
from agenthub._queries.reader_pool import CALLS_PER_CONNECTION
from agenthub.v1.broker_pb2 import ReadEventsResponse

NOTHING_NEW = ReadEventsResponse(progress={})
REPORT = ReadEventsResponse(progress={"percent": 7, "updated_at_ms": 1})


class Pool:
    """Also stands for its calls. `submit` runs a call to its end."""

    def __init__(self, *script):
        self.script = list(script)
        self.open = 0

    def submit(self, coroutine):
        future = Future()
        future.set_result(asyncio.run(coroutine))
        return future

    async def start_call(self, request):
        assert request.progress_only
        self.open += 1
        return self

    async def read(self):
        if isinstance(step := self.script.pop(0) if self.script else None, Exception):
            raise step
        return step

    def end_call(self, call):
        self.open -= 1


def failure(code):
    return grpc.aio.AioRpcError(grpc.StatusCode[code], grpc.aio.Metadata(), grpc.aio.Metadata())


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
        (failure("UNAVAILABLE"), True),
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


def test_a_call_beyond_the_limit_starts_only_after_another_has_ended():
    pool, call = Pool(), Future()
    pool.submit = lambda coroutine: coroutine.close() or call
    readers = ProgressReaders(pool)
    assert [start(readers, []) for _ in range(CALLS_PER_CONNECTION + 1)] == [True] * CALLS_PER_CONNECTION + [False]
    call.cancel()
    assert start(readers, [])
