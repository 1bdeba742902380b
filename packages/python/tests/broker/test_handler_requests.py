import asyncio
import concurrent.futures
import contextvars
import inspect
import threading

import pytest
from waiting import TIMEOUT_S, round_trip, state_of, until

IDS = "a", "b", "c"


def in_order(ask, job):
    for request in [ask(name) for name in IDS]:
        request.result()


def futures_wait(ask, job):
    concurrent.futures.wait([ask(name) for name in IDS])


def bound_pool(ask, job):
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        list(pool.map(job.bind(lambda name: ask(name).result()), IDS))


async def awaited_in_order(ask, job):
    for request in [ask(name) for name in IDS]:
        await request


async def gather(ask, job):
    await asyncio.gather(*map(ask, IDS))


async def asyncio_wait(ask, job):
    await asyncio.wait([ask(name) for name in IDS])


async def as_completed(ask, job):
    for each in asyncio.as_completed([ask(name) for name in IDS]):
        await each


async def to_thread(ask, job):
    await asyncio.gather(*(asyncio.to_thread(lambda name: ask(name).result(), name) for name in IDS))


def cancel_parent(hub, mailbox, wait, **fields):
    """Cancels a task whose handler waits for three requests. Returns their mailbox when the handler has ended."""
    children, ended = f"{mailbox}-child", threading.Event()

    def ask(name):
        return hub.request(children, id=name, **fields)

    def handler(task, job):
        try:
            wait(ask, job)
        finally:
            ended.set()

    async def async_handler(task, job):
        try:
            await wait(ask, job)
        finally:
            ended.set()

    async def main():
        hub.work(mailbox, async_handler if inspect.iscoroutinefunction(wait) else handler)
        parent = hub.request(mailbox)
        await asyncio.to_thread(until, lambda: len(list(hub.list_tasks(children))) == len(IDS))
        parent.cancel()
        assert await asyncio.to_thread(ended.wait, TIMEOUT_S)

    asyncio.run(main())
    return children


@pytest.mark.parametrize(
    "wait", [in_order, futures_wait, bound_pool, awaited_in_order, gather, asyncio_wait, as_completed, to_thread]
)
def test_cancelling_a_task_cancels_its_requests_however_it_waits(hub, mailbox, wait):
    children = cancel_parent(hub, mailbox, wait)
    until(lambda: not list(hub.list_tasks(children)))


@pytest.mark.parametrize("wait", [futures_wait, gather])
def test_a_request_with_a_kept_result_outlives_its_cancelled_parent(hub, mailbox, wait):
    children = cancel_parent(hub, mailbox, wait, keep_result=True)
    round_trip(hub)
    assert [state_of(hub, children, name) for name in IDS] == ["queued"] * 3


def test_a_request_outlives_an_async_handler_that_returns_normally(hub, mailbox):
    requests = []

    async def handler(task, job):
        requests.append(hub.request(f"{mailbox}-child"))

    async def main():
        hub.work(mailbox, handler)
        await hub.request(mailbox)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))
    hub.work(f"{mailbox}-child", lambda task, job: "done")
    assert requests[0].result(TIMEOUT_S).text() == "done"


def test_a_background_task_can_make_requests_after_the_handler_that_started_it_was_cancelled(hub, mailbox):
    contexts = []

    def starter(task, job):
        contexts.append(contextvars.copy_context())
        job.aborted.wait(TIMEOUT_S)

    hub.work(f"{mailbox}-echo", lambda task, job: task.text())
    hub.work(mailbox, starter, concurrency=1)
    first = hub.request(mailbox)
    until(lambda: contexts)
    first.cancel()
    # The second handler starts only when the first has returned.
    second = hub.request(mailbox)
    until(lambda: len(contexts) == 2)
    second.cancel()
    assert contexts[0].run(hub.request, f"{mailbox}-echo", "hello").result(TIMEOUT_S).text() == "hello"


def test_a_handler_is_not_retried_after_its_request_has_failed(hub, mailbox):
    hub.work(f"{mailbox}-inner", lambda task, job: 1 / 0)
    hub.work(mailbox, lambda task, job: hub.request(f"{mailbox}-inner", max_attempts=1).result())
    failed = hub.request(mailbox).exception(TIMEOUT_S).result
    assert (failed.attempts, failed.error) == (1, "agenthub.TaskFailedError: ZeroDivisionError: division by zero")
