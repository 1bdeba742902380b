"""What the SDK adds to keys. test/conformance/keys checks how the broker orders the tasks."""

import asyncio
import queue
import threading

import grpc
import pytest
from waiting import TIMEOUT_S, until

from agenthub import HubError, TaskFailedError, task


class Turns:
    """A handler that ignores aborts. The task `block` runs until `proceed` is set."""

    def __init__(self):
        self.proceed = threading.Event()
        self.blocked = queue.Queue()
        self.events = []

    def __call__(self, task, job):
        self.events.append(f"+{task.text()}")
        if task.text() == "block":
            self.blocked.put(job)
            self.proceed.wait(TIMEOUT_S)
        self.events.append(f"-{task.text()}")


@pytest.fixture
def turns():
    handler = Turns()
    yield handler
    handler.proceed.set()


def until_waiting_for_key(hub, mailbox, task_id):
    until(lambda: (found := hub.get_task(mailbox, task_id).result(TIMEOUT_S)) and found.waits_for == "serial_key")


def cancellation_of(request):
    error = request.exception(TIMEOUT_S)
    assert isinstance(error, TaskFailedError)
    assert error.result.outcome == "cancelled"
    return str(error)


def assert_rejected(error):
    assert isinstance(error, HubError)
    assert (error.code, error.field) == (grpc.StatusCode.ALREADY_EXISTS, "task.serial_key")


@pytest.fixture
def released(hub, monkeypatch):
    """The leases that the hub has released. Without a release, the broker frees a key only after its grace time."""
    leases, release = [], hub._session.release

    def record(lease, *cost):
        leases.append(lease)
        release(lease, *cost)

    monkeypatch.setattr(hub._session, "release", record)
    return leases


def test_an_interrupted_handler_keeps_the_key_until_it_returns_and_then_releases_it(hub, mailbox, turns, released):
    hub.work(mailbox, turns)
    first = hub.request(mailbox, "block", serial_key="ann")
    job = turns.blocked.get(timeout=TIMEOUT_S)
    second = hub.request(mailbox, "stop", id="stop", serial_key="ann", if_busy="interrupt")
    assert cancellation_of(first) == "interrupted by task stop"
    assert job.aborted.wait(TIMEOUT_S)
    until_waiting_for_key(hub, mailbox, "stop")
    assert released == []
    turns.proceed.set()
    second.result(TIMEOUT_S)
    assert turns.events == ["+block", "-block", "+stop", "-stop"]
    assert len(released) == 1


def test_an_interrupted_async_handler_is_cancelled_and_releases_the_key_after_its_cleanup(hub, mailbox, released):
    events = []

    async def main():
        began = asyncio.Event()

        async def handler(task, job):
            events.append(task.text())
            if task.text() == "block":
                began.set()
                try:
                    await asyncio.Event().wait()
                finally:
                    await hub.get_task(mailbox, "stop")
                    events.append("cleaned up")

        hub.work(mailbox, handler)
        first = hub.request(mailbox, "block", serial_key="ann")
        await began.wait()
        await hub.request(mailbox, "stop", id="stop", serial_key="ann", if_busy="interrupt")
        with pytest.raises(TaskFailedError, match="interrupted by task stop"):
            await first

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))
    assert events == ["block", "cleaned up", "stop"]
    assert len(released) == 1


@pytest.mark.parametrize("fields", [{}, {"id": "late"}, {"id": "late", "keep_result": True, "requester": "ann"}])
def test_a_rejected_publish_request_or_stream_fails_with_already_exists(hub, mailbox, fields):
    hub.publish(mailbox, id="first", serial_key="ann").result(TIMEOUT_S)
    fields = {"serial_key": "ann", "if_busy": "reject", **fields}
    assert_rejected(hub.publish(mailbox, **fields).exception(TIMEOUT_S))
    assert_rejected(hub.request(mailbox, **fields).exception(TIMEOUT_S))
    with pytest.raises(HubError) as raised:
        list(hub.stream(mailbox, **fields))
    assert_rejected(raised.value)
    assert [each.id for each in hub.list_tasks(mailbox)] == ["first"]


def test_the_id_of_a_rejected_async_request_can_be_used_when_the_key_is_free(hub, mailbox):
    async def main():
        fields = {"id": "late", "serial_key": "ann", "if_busy": "reject"}
        await hub.publish(mailbox, id="first", serial_key="ann")
        with pytest.raises(HubError) as raised:
            await hub.request(mailbox, "rejected", **fields)
        assert_rejected(raised.value)
        await hub.cancel(mailbox, "first")
        hub.work(mailbox, lambda task, job: task.text())
        return await hub.request(mailbox, "accepted", **fields)

    assert asyncio.run(asyncio.wait_for(main(), TIMEOUT_S)).text() == "accepted"


def test_a_rejected_task_does_not_affect_the_others_of_its_batch(hub, mailbox):
    keys = {"first": "ann", "second": "ann", "third": "bob"}
    batch = [task(mailbox, id=name, serial_key=key, if_busy="reject") for name, key in keys.items()]
    assert_rejected(hub.publish_batch(batch).exception(TIMEOUT_S))
    assert sorted(each.id for each in hub.list_tasks(mailbox)) == ["first", "third"]


@pytest.mark.parametrize("schedule", [{}, {"repeat": {"cron": "* * * * * *"}}], ids=["task", "schedule"])
def test_lookups_and_handlers_see_the_keys(hub, mailbox, schedule):
    keys = {
        "serial_key": "ann",
        "if_busy": "replace",
        "fairness_key": "acme",
        "fairness_weight": 7,
        "affinity_key": "gpu",
    }
    hub.publish(mailbox, id="a", **keys, **schedule).result(TIMEOUT_S)
    info = until(lambda: hub.get_task(mailbox, "a").result(TIMEOUT_S))
    assert (info.serial_key, info.fairness_key) == ("ann", "acme")
    delivered = queue.Queue()
    hub.work(mailbox, lambda task, job: delivered.put(task))
    received = delivered.get(timeout=TIMEOUT_S)
    hub.cancel(mailbox, "a").result(TIMEOUT_S)
    assert {name: getattr(received, name) for name in keys} == keys


@pytest.mark.parametrize("name", ["serial_key", "fairness_key", "affinity_key"])
def test_the_refusal_of_a_long_key_names_its_field(hub, mailbox, name):
    error = hub.publish(mailbox, **{name: "é" * 513}).exception(TIMEOUT_S)
    assert (error.code, error.field) == (grpc.StatusCode.INVALID_ARGUMENT, f"task.{name}")


def test_sub_tasks_and_cleanups_inherit_the_fairness_key_also_after_an_attempt_without_it(hub, mailbox):
    children, seen = f"{mailbox}-children", queue.Queue()

    def parent(task, job):
        job.publish(children, "earlier", inherit_fairness_key=job.attempt > 1).result()
        if job.attempt == 1:
            raise RuntimeError("try again")
        job.publish(children, "published").result()
        job.publish(children, "own", fairness_key="globex").result()
        job.cleanup(children, "cleanup", on=["succeeded"]).result()

    hub.work(mailbox, parent)
    hub.work(children, lambda task, job: seen.put((task.text(), task.fairness_key, task.fairness_weight)))
    hub.request(mailbox, fairness_key="acme", fairness_weight=3).result(TIMEOUT_S)
    assert sorted(seen.get(timeout=TIMEOUT_S) for _ in range(4)) == [
        ("cleanup", "acme", 3),
        ("earlier", "", 0),
        ("own", "globex", 0),
        ("published", "acme", 3),
    ]
