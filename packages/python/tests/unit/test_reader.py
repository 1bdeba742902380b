"""The retries of a reader, with a pool whose subscriptions follow a script."""

import asyncio
from types import SimpleNamespace

import grpc
import pytest

from agenthub import HubError
from agenthub._queries import reader
from agenthub._queries.reader_pool import background_loop
from agenthub._queries.subscriptions import Subscription
from agenthub.v1.broker_pb2 import ReadEventsResponse

SILENCE = object()


class Pool:
    """Each subscription takes the next pages, and ends with the next error or None."""

    link = SimpleNamespace(check_process=lambda: None)

    def __init__(self, *script):
        self.script = list(script)
        self.cursors = []
        self.open = self.retired = 0

    def submit(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, background_loop())

    async def subscribe(self, request, on_page):
        self.cursors.append(request.after)
        self.open += 1
        return Subscription(None, asyncio.create_task(self._play(on_page)), None, self._stop)

    async def _play(self, on_page):
        while step := self.script.pop(0):
            if step is SILENCE:
                await asyncio.Event().wait()
            if isinstance(step, Exception):
                raise step
            on_page(step, 1)

    def _stop(self):
        self.open -= 1

    def retire(self, call, error):
        self.retired += 1

    def renew_credentials(self, call):
        pass

    def raise_if_ended(self):
        pass


def failure(code, details="", limit=""):
    trailers = grpc.aio.Metadata(("agenthub-limit", limit))
    return grpc.aio.AioRpcError(grpc.StatusCode[code], grpc.aio.Metadata(), trailers, details)


def page(first_number, count):
    return ReadEventsResponse(first_number=first_number, events=[{"output": {"text": "a"}}] * count)


def first_numbers(pool):
    return [found.first_number for found in iter(reader.Reader(pool, "mailbox", "id", 0).next_page, None)]


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(reader, "MIN_PAUSE_S", 0.001)
    monkeypatch.setattr(reader, "MAX_PAUSE_S", 0.004)


TOO_MANY_READERS = HubError("too many", grpc.StatusCode.RESOURCE_EXHAUSTED, "", "limits.readers")


@pytest.mark.parametrize(
    "error",
    [
        failure("UNAVAILABLE"),
        failure("INTERNAL"),
        failure("UNAUTHENTICATED"),
        failure("UNIMPLEMENTED", "Received http2 header with status: 404"),
        failure("RESOURCE_EXHAUSTED"),
        TOO_MANY_READERS,
    ],
)
def test_a_reader_resumes_from_its_cursor_after_a_transient_error(error):
    pool = Pool(page(1, 2), page(3, 0), error, page(3, 1), None)
    assert first_numbers(pool) == [1, 3]
    assert (pool.cursors, pool.retired) == ([0, 2], 0)


@pytest.mark.parametrize("code", ["NOT_FOUND", "PERMISSION_DENIED", "RESOURCE_EXHAUSTED"])
def test_a_refusal_of_a_new_reader_is_raised_and_ends_its_subscription(code):
    pool = Pool(failure(code))
    with pytest.raises(HubError) as raised:
        first_numbers(pool)
    assert raised.value.code.name == code
    assert pool.open == 0


@pytest.mark.parametrize("errors", [[failure("UNAVAILABLE")] * 3, [TimeoutError()], [SILENCE]])
def test_a_reader_gives_up_a_connection_that_is_silent_or_on_which_its_calls_keep_failing(errors, monkeypatch):
    if errors == [SILENCE]:
        monkeypatch.setattr(reader, "SILENCE_S", 0.3)
    pool = Pool(*errors, page(1, 1), None)
    assert first_numbers(pool) == [1]
    assert pool.retired == 1
