"""The slot of a handler that waits for sub-tasks."""

import asyncio
import threading
import time
from concurrent.futures import CancelledError
from contextlib import contextmanager

import pytest
from waiting import TIMEOUT_S, state_of, until

from agenthub._connection.outbox import RESOURCE_EXHAUSTED, Outbox
from agenthub._steps import time_limits


class Gauge:
    """The most handlers that were in `running` at a time."""

    def __init__(self):
        self.inside = []
        self.peak = 0

    @contextmanager
    def running(self):
        self.inside.append(None)
        self.peak = max(self.peak, len(self.inside))
        yield
        self.inside.pop()


def countdown_in_thread(gauge):
    def handler(task, job):
        with gauge.running():
            time.sleep(0.002)
        steps = job.request(task.to, task.json() - 1).result().json() + 1 if task.json() else 0
        with gauge.running():
            time.sleep(0.002)
        return steps

    return handler


def countdown_on_loop(gauge):
    async def handler(task, job):
        with gauge.running():
            await asyncio.sleep(0.002)
        steps = (await job.request(task.to, task.json() - 1)).json() + 1 if task.json() else 0
        with gauge.running():
            await asyncio.sleep(0.002)
        return steps

    return handler


def run(coroutine):
    return asyncio.run(asyncio.wait_for(coroutine, TIMEOUT_S))


def waits_for(hub, mailbox, task_id):
    return hub.task_tree(mailbox, task_id).result(TIMEOUT_S).tasks[0].waits_for


@pytest.mark.parametrize("countdown", [countdown_in_thread, countdown_on_loop])
@pytest.mark.parametrize(("concurrency", "throttle"), [(1, None), (2, None), (10, 1)])
def test_handlers_that_ask_their_own_capability_finish_within_their_limit(
    hub, mailbox, countdown, concurrency, throttle
):
    gauge = Gauge()

    async def main():
        if throttle:
            await hub.set_throttle(mailbox, throttle)
        hub.work(mailbox, countdown(gauge), concurrency)
        results = await asyncio.gather(*(hub.request(mailbox, 2) for _ in range(10)))
        await hub.remove_throttle(mailbox)
        return [result.json() for result in results]

    assert run(main()) == [2] * 10
    assert gauge.peak <= (throttle or concurrency)


@pytest.mark.parametrize("is_async", [False, True])
def test_a_timeout_ends_only_the_wait_and_takes_a_slot_again(hub, mailbox, is_async):
    child = f"{mailbox}-child"

    def after_timeout(task):
        # Without a throttle, the handler continues before the broker knows that it has a slot again.
        until(lambda: waits_for(hub, mailbox, task.id) != "subtasks")
        cause = waits_for(hub, mailbox, task.id)
        states = [each.state for each in hub.list_tasks(child)]
        hub.work(child, lambda task, job: "late")
        return [cause, states]

    def in_thread(task, job):
        request = job.request(child)
        with pytest.raises(TimeoutError):
            request.result(0.05)
        until(lambda: request.accepted)
        return [*after_timeout(task), request.result().text()]

    async def on_loop(task, job):
        request = job.request(child, key="slow")
        await asyncio.to_thread(until, lambda: request.accepted)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(request, 0.05)
        return [*await asyncio.to_thread(after_timeout, task), (await job.request(child, key="slow")).text()]

    async def main():
        hub.work(mailbox, on_loop if is_async else in_thread)
        return await hub.request(mailbox, max_attempts=1)

    cause, states, result = run(main()).json()
    assert cause == "work"
    assert states == ["queued"]
    assert result == "late"


def test_waiting_again_after_a_timeout_gives_up_the_slot_again(hub, mailbox):
    def handler(task, job):
        request = job.request(f"{mailbox}-child")
        with pytest.raises(TimeoutError):
            request.result(0)
        timed_out.set()
        return request.result().text()

    timed_out = threading.Event()
    hub.work(mailbox, handler)
    parent = hub.request(mailbox, id="parent")
    assert timed_out.wait(TIMEOUT_S)
    until(lambda: waits_for(hub, mailbox, "parent") == "subtasks")
    hub.work(f"{mailbox}-child", lambda task, job: "done")
    assert parent.result(TIMEOUT_S).text() == "done"


def test_a_handler_that_returns_ends_its_pending_requests_and_leaks_no_slot(hub, mailbox):
    requests = []
    hub.work(mailbox, lambda task, job: requests.append(job.request(f"{mailbox}-child")), concurrency=1)
    for _ in range(3):
        assert "was never awaited" in str(hub.request(mailbox).exception(TIMEOUT_S))
    assert [request.cancelled() for request in requests] == [True] * 3
    until(lambda: not list(hub.list_tasks(f"{mailbox}-child")))


@pytest.mark.parametrize("chunks", [[], ["last"]])
def test_a_handler_that_returns_while_a_throttle_refuses_its_slot_is_settled(hub, mailbox, chunks):
    child_runs, parent_ended = threading.Event(), threading.Event()

    def handler(task, job):
        if task.parent:
            child_runs.set()
            return parent_ended.wait()
        request = job.request(mailbox, detached=True)
        child_runs.wait(TIMEOUT_S)
        request.cancel()
        for chunk in chunks:
            job.emit(chunk)
        return "done"

    hub.set_throttle(mailbox, 1).result(TIMEOUT_S)
    hub.work(mailbox, handler, concurrency=2)
    try:
        assert hub.request(mailbox).result(TIMEOUT_S).text() == "done"
    finally:
        parent_ended.set()
        hub.remove_throttle(mailbox).result(TIMEOUT_S)


def test_a_closing_worker_requeues_a_waiting_parent_and_leaves_its_child(hub, other, mailbox):
    child, errors = f"{mailbox}-child", []

    def handler(task, job):
        try:
            return job.request(child).result().text()
        except CancelledError as error:
            errors.append(error)
            raise

    worker = other.work(mailbox, handler)
    parent = hub.request(mailbox, id="parent", max_attempts=1)
    [waiting] = until(lambda: list(hub.list_tasks(child)))
    worker.close(grace_s=0)
    until(lambda: state_of(hub, mailbox, "parent") == "queued")
    assert len(errors) == 1
    hub.work(mailbox, handler)
    hub.work(child, lambda task, job: task.id)
    assert parent.result(TIMEOUT_S).text() == waiting.id


def test_only_a_worker_whose_slots_all_wait_for_hub_requests_is_warned_and_only_once(hub, mailbox, monkeypatch, caplog):
    monkeypatch.setattr(time_limits, "BLOCKED_WARNING_DELAY_S", 0.05)
    monkeypatch.setattr(time_limits, "BLOCKED_CHECK_INTERVAL_S", 0.01)
    child = f"{mailbox}-child"

    def warnings():
        return [message for message in caplog.messages if "use job.request" in message]

    def stall(name, concurrency):
        hub.work(f"{mailbox}-{name}", lambda task, job: hub.request(child).result().text(), concurrency)
        return hub.request(f"{mailbox}-{name}")

    parents = [stall("spare", 2), stall("first", 1)]
    until(warnings)
    parents.append(stall("second", 1))
    until(lambda: len(warnings()) > 1)
    hub.work(child, lambda task, job: "done")
    assert [parent.result(TIMEOUT_S).text() for parent in parents] == ["done"] * 3
    first, second = warnings()
    assert f"{mailbox}-first" in first
    assert f"{mailbox}-second" in second


@pytest.mark.parametrize("waits", [True, False])
def test_a_refused_publish_gives_up_the_slot_even_if_the_handler_has_returned(hub, mailbox, monkeypatch, waits):
    has_room, acknowledged = threading.Event(), Outbox.acknowledged

    def refuse_children(outbox, ack):
        batch = outbox._queue.batches.get(getattr(ack, "batch", None), [])
        if not has_room.is_set():
            for index in (index for index, item in enumerate(batch) if item.on_retry):
                ack.refused.add(index=index, code=RESOURCE_EXHAUSTED, retry_after_ms=10)
        acknowledged(outbox, ack)

    def handle(task, job):
        if task.text() == "make room":
            has_room.set()
        elif (ack := job.publish(f"{mailbox}-full")) and waits:
            ack.result()

    monkeypatch.setattr(Outbox, "acknowledged", refuse_children)
    hub.work(mailbox, handle, concurrency=1)
    requests = [hub.request(mailbox, text) for text in ("delegate", "make room")]
    assert [request.result(TIMEOUT_S).attempts for request in requests] == [1, 1]
