"""The retries of a reader, with a pool whose calls follow a script."""

import asyncio

import grpc
import pytest

from agenthub import HubError
from agenthub._queries import reader
from agenthub.v1.broker_pb2 import ReadEventsResponse


class Pool:
    """Also stands for its calls. Each read takes the next response or error."""

    def __init__(self, *script):
        self.script = list(script)
        self.cursors = []
        self.open = self.retired = 0

    async def start_call(self, request):
        self.cursors.append(request.after)
        self.open += 1
        return self

    async def read(self):
        if isinstance(step := self.script.pop(0), Exception):
            raise step
        return step

    def end_call(self, call):
        self.open -= 1

    def retire(self, call, error):
        self.retired += 1

    def raise_if_ended(self):
        pass


def failure(code, details="", limit=""):
    trailers = grpc.aio.Metadata(("agenthub-limit", limit))
    return grpc.aio.AioRpcError(grpc.StatusCode[code], grpc.aio.Metadata(), trailers, details)


def page(first_number, count):
    return ReadEventsResponse(first_number=first_number, events=[{"output": {"text": "a"}}] * count)


def first_numbers(pool):
    async def read():
        pages, numbers = reader.Reader(pool, "mailbox", "id", 0), []
        while found := await pages.read():
            numbers.append(found.first_number)
        return numbers

    return asyncio.run(read())


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(reader, "MIN_PAUSE_S", 0.001)
    monkeypatch.setattr(reader, "MAX_PAUSE_S", 0.004)


TOO_MANY_READERS = failure("RESOURCE_EXHAUSTED", limit="limits.readers")


@pytest.mark.parametrize(
    "error",
    [
        failure("UNAVAILABLE"),
        failure("INTERNAL"),
        failure("UNAUTHENTICATED"),
        failure("UNIMPLEMENTED", "Received http2 header with status: 404"),
        TOO_MANY_READERS,
    ],
)
def test_a_reader_resumes_from_its_cursor_after_a_transient_error(error):
    pool = Pool(page(1, 2), page(3, 0), error, page(3, 1), None)
    assert first_numbers(pool) == [1, 3]
    assert (pool.cursors, pool.retired) == ([0, 2], 0)


@pytest.mark.parametrize("error", [failure("NOT_FOUND"), failure("PERMISSION_DENIED"), TOO_MANY_READERS])
def test_a_refusal_of_a_new_reader_is_raised_and_ends_its_call(error):
    pool = Pool(error)
    with pytest.raises(HubError) as raised:
        first_numbers(pool)
    assert (raised.value.code, pool.open) == (error.code(), 0)


def test_a_reader_gives_up_a_connection_on_which_its_calls_keep_failing():
    pool = Pool(*[failure("UNAVAILABLE")] * 3, page(1, 1), None)
    assert (first_numbers(pool), pool.retired) == ([1], 1)
