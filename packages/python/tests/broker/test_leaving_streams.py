"""Leaving a loop over events frees its place among the readers of the broker."""

import asyncio
import signal
import threading
import time

import pytest
from waiting import TIMEOUT_S

from agenthub import Hub, HubError
from agenthub.testing import LocalBroker

pytestmark = pytest.mark.filterwarnings("error")


@pytest.fixture(scope="module")
def hub():
    """The hub of a broker that allows one reader, and whose task `a` waits for an answer."""
    with LocalBroker(flags=["--limits-readers", "1"]) as broker, Hub(broker.address) as hub:
        hub.work("asker", lambda task, job: job.suspend("Still there?"))
        hub.publish("asker", id="a").result(TIMEOUT_S)
        yield hub


@pytest.fixture(autouse=True)
def nothing_is_logged(capfd, caplog):
    yield
    assert capfd.readouterr().err == ""
    assert caplog.get_records("call") == []


def when_free(hub, read):
    """Calls `read` with the events. The broker learns of the end of the previous reader a moment later."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return read(hub.events("asker", "a"))
        except HubError:
            assert time.monotonic() < deadline, "the previous reader is still there"
            time.sleep(0.01)


def assert_that_one_reader_fits(hub):
    def read(stream):
        for _ in stream:
            with pytest.raises(HubError) as raised:
                next(iter(hub.events("asker", "a")))
            break
        return raised.value.limit

    assert when_free(hub, read) == "limits.readers"


def test_by_break(hub):
    assert_that_one_reader_fits(hub)
    assert_that_one_reader_fits(hub)


def test_by_ctrl_c(hub):
    def read(stream):
        for event in stream:
            if event.kind == "question":
                threading.Thread(target=signal.pthread_kill, args=[threading.get_ident(), signal.SIGINT]).start()

    # The traceback is kept, as in a notebook.
    with pytest.raises(KeyboardInterrupt) as _kept:
        when_free(hub, read)
    assert_that_one_reader_fits(hub)


def test_by_break_in_asyncio(hub):
    async def read(stream):
        async for _ in stream:
            break
        await asyncio.to_thread(assert_that_one_reader_fits, hub)

    when_free(hub, lambda stream: asyncio.run(read(stream)))


def test_by_a_timeout(hub):
    async def read(stream):
        with pytest.raises(TimeoutError) as _kept:
            async with asyncio.timeout(None) as timeout:
                async for _ in stream:
                    timeout.reschedule(0)
        await asyncio.to_thread(assert_that_one_reader_fits, hub)

    when_free(hub, lambda stream: asyncio.run(read(stream)))
