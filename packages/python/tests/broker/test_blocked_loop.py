"""A worker whose event loop is blocked leaves its tasks to others."""

import asyncio
import contextlib
import threading

import pytest
from waiting import TIMEOUT_S, round_trip, until

from agenthub import task as task_of
from agenthub._connection import session
from agenthub._workers import loop_watch

WARNING = "is blocked, so the worker takes no tasks"


@pytest.fixture(autouse=True)
def quick_checks(monkeypatch):
    monkeypatch.setattr(session, "SOON_MS", 20)


@pytest.fixture
def loop():
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    yield loop
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


@pytest.fixture(params=[{}, {"input": str}], ids=["untyped", "typed"])
def blocking(request, hub, mailbox, loop):
    """A context manager for a worker whose handler blocks its loop. It gives the payloads of the started tasks."""
    started, proceed = [], threading.Event()

    async def handler(_, job):
        started.append(job.task.text())
        proceed.wait(TIMEOUT_S)
        return "here"

    async def work():
        hub.work(mailbox, handler, description="Blocks.", **request.param)

    @contextlib.contextmanager
    def blocking(**options):
        asyncio.run_coroutine_threadsafe(work(), loop).result(TIMEOUT_S)
        first = hub.request(mailbox, "first", **options)
        until(lambda: started)
        try:
            yield started
        finally:
            proceed.set()
        assert first.result(TIMEOUT_S).attempts == 1

    return blocking


def test_unstarted_tasks_move_at_no_attempt_and_never_start_here(hub, other, mailbox, blocking, caplog):
    with blocking(affinity_key="a") as started:
        requests = [hub.request(mailbox, "early", affinity_key="a", max_attempts=1) for _ in range(3)]
        until(lambda: len(hub._session.held) == 4)
        worker = other.work(mailbox, lambda task, job: "elsewhere")
        assert [each.result(TIMEOUT_S).text() for each in requests] == ["elsewhere"] * 3
        for _ in range(3):
            assert hub.request(mailbox, "late", affinity_key="a").result(TIMEOUT_S).text() == "elsewhere"
        assert caplog.text.count(WARNING) == 1
        assert "asyncio.to_thread" in caplog.text
        worker.close()
    assert hub.request(mailbox, "last").result(TIMEOUT_S).text() == "here"
    assert started == ["first", "last"]


def test_the_only_worker_stays_a_worker_and_finishes_all_tasks(request, hub, other, mailbox, blocking, caplog):
    payloads = [str(number) for number in range(15)]
    with blocking() as started:
        other.publish_batch([task_of(mailbox, each) for each in payloads]).result(TIMEOUT_S)
        until(lambda: WARNING in caplog.text)
        round_trip(hub)
        # Otherwise a listener would consume the tasks.
        assert hub.get_card(mailbox).result(TIMEOUT_S).workers == 1
    until(lambda: len(started) == 16)
    # The payloads of a typed handler are validated in parallel.
    in_order = started[1:] if "untyped" in request.node.name else sorted(started[1:], key=int)
    assert in_order == payloads


def test_a_loop_that_runs_only_between_long_blocks_still_starts_its_task(hub, mailbox, loop):
    done = threading.Event()

    async def handler(task, job):
        done.set()

    async def work():
        hub.work(mailbox, handler)
        while not done.wait(3 * loop_watch.BLOCKED_CHECKS * session.SOON_MS / 1000):
            await asyncio.sleep(0)

    working = asyncio.run_coroutine_threadsafe(work(), loop)
    try:
        assert hub.request(mailbox).result(TIMEOUT_S).attempts == 1
    finally:
        done.set()
    working.result(TIMEOUT_S)
