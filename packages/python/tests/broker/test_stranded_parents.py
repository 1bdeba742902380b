"""A closing hub whose parents wait for sub-tasks."""

import asyncio
import concurrent.futures
import math
import threading

import pytest
from waiting import TIMEOUT_S, state_of, until

from agenthub import Hub
from agenthub._workers import stranded_parents


def close_in_thread(closable):
    closing = threading.Thread(target=closable.close, args=[math.inf], daemon=True)
    closing.start()
    return closing


@pytest.fixture
def lookups(monkeypatch):
    """Counts the checks of parents."""
    checked, check = [], stranded_parents.check_parent
    monkeypatch.setattr(stranded_parents, "check_parent", lambda *arguments: checked.append(check(*arguments)))
    return checked


@pytest.mark.parametrize("place", ["handler", "wait", "step", "grandchild"])
def test_a_parent_is_requeued_without_using_an_attempt(address, hub, other, mailbox, place):
    began, proceed = threading.Event(), threading.Event()

    def parent(task, job):
        began.set()
        proceed.wait(TIMEOUT_S)

        def ask_child():
            request = job.request(f"{mailbox}-{'middle' if place == 'grandchild' else 'child'}")
            if place == "wait":
                concurrent.futures.wait([request])
            return request.result().text()

        return job.step("ask", ask_child) if place == "step" else ask_child()

    hub.work(f"{mailbox}-middle", lambda task, job: job.request(f"{mailbox}-child").result())
    closing_hub = Hub(address, connect_timeout_s=TIMEOUT_S)
    closing_hub.work(f"{mailbox}-child", lambda task, job: "old")
    closing_hub.work(mailbox, parent)
    request = hub.request(mailbox, id="a")
    assert began.wait(TIMEOUT_S)
    closing = close_in_thread(closing_hub)
    until(lambda: all(each.mailbox != f"{mailbox}-child" for each in hub.list_agents()))
    proceed.set()
    closing.join(TIMEOUT_S)
    assert not closing.is_alive()
    other.work(f"{mailbox}-child", lambda task, job: "new")
    other.work(mailbox, parent)
    assert request.result(TIMEOUT_S).text() == "new"
    assert request.result().attempts == 1


@pytest.mark.parametrize("reason", ["another worker", "never served", "running step", "not awaited yet", "lost a race"])
def test_a_parent_that_can_go_on_keeps_its_worker(address, hub, mailbox, lookups, reason):
    child, proceed, runs = f"{mailbox}-child", threading.Event(), []

    def slow_child(task, job):
        proceed.wait(TIMEOUT_S)
        return "done"

    async def main():
        began, is_closing = asyncio.Event(), asyncio.Event()

        async def parent(task, job):
            runs.append(task.id)
            began.set()
            await is_closing.wait()
            request = job.request(child)
            if reason == "running step":
                await asyncio.gather(request, job.step("slow", lambda: asyncio.to_thread(proceed.wait, TIMEOUT_S)))
            elif reason == "not awaited yet":
                await asyncio.to_thread(proceed.wait, TIMEOUT_S)
            elif reason == "lost a race":
                await asyncio.wait([request, asyncio.ensure_future(request)], timeout=0.01)
                await asyncio.to_thread(proceed.wait, TIMEOUT_S)
            return await request

        async with Hub(address) as closing:
            if reason != "never served":
                closing.work(child, slow_child)
            if reason == "another worker":
                hub.work(child, slow_child)
            closing.work(mailbox, parent)
            request = hub.request(mailbox, id="a")
            await began.wait()
            closing.close(2 * TIMEOUT_S)
            is_closing.set()
            await asyncio.to_thread(until, lambda: len(lookups) >= 3)
            assert state_of(hub, mailbox, "a") == "running"
            hub.work(child, slow_child)
            await asyncio.to_thread(until, lambda: list(hub.list_tasks(child, states=["running"])))
            proceed.set()
            return await asyncio.wait_for(request, TIMEOUT_S)

    assert asyncio.run(main()).text() == "done"
    assert runs == ["a"]
