"""What single calls share on their way to and from the broker, and what they must not share."""

import asyncio
import contextlib
import dataclasses
import queue
import signal
import sys
import threading
import time

import pytest
from waiting import TIMEOUT_S, round_trip, state_of, until

from agenthub import Hub, HubError, TaskFailedError, task
from agenthub._connection import session
from agenthub._connection.link import Link
from agenthub.v1.session_pb2 import ClientFrame, ServerFrame


class ObservedLink(Link):
    """Records the frames that it sends, and lets a test decide which calls and deliveries share a frame."""

    def __init__(self, settings, durability, greet, handle_frame):
        super().__init__(settings, durability, greet, lambda frame: handle_frame(self._altered(frame)))
        self.sent = []
        self.may_send = threading.Event()
        self.may_send.set()
        self.loses_next_ack = False
        self.deliveries_per_frame, self.deliveries = 1, []

    @contextlib.contextmanager
    def busy(self):
        """Keeps the connection busy with an empty frame."""
        self.may_send.clear()
        self.send_frame()
        # The lock keeps heartbeats out.
        with self.lock:
            yield
        self.may_send.set()

    def batch_sizes(self):
        return [len(batch.tasks) for frame in self.sent for batch in frame.publish]

    def verdicts(self):
        return [
            each.WhichOneof("verdict") for frame in self.sent for batch in frame.settle for each in batch.settlements
        ]

    def _counted(self, frames):
        for frame in super()._counted(frames):
            self.may_send.wait(TIMEOUT_S)
            self.sent.append(ClientFrame.FromString(frame))
            yield frame

    def _altered(self, frame):
        if self.loses_next_ack and frame.publish_ack:
            self.loses_next_ack = False
            frame.ClearField("publish_ack")
        self.deliveries += ServerFrame(delivery=frame.delivery).delivery
        frame.ClearField("delivery")
        if len(self.deliveries) >= self.deliveries_per_frame:
            frame.delivery.extend(self.deliveries)
            self.deliveries = []
        return frame


@pytest.fixture
def hub(address, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(session, "Link", ObservedLink)
        hub = Hub(address, connect_timeout_s=TIMEOUT_S)
    with hub:
        yield hub


def after_each_delivery(hub, call):
    def delivered(delivery):
        hub._deliver(delivery)
        call()

    hub._session._hooks = dataclasses.replace(hub._session._hooks, delivered=delivered)


def count_wake_ups(loop):
    """Returns a list that gets an entry whenever another thread wakes the loop."""
    wake_ups, wake = [], loop.call_soon_threadsafe
    loop.call_soon_threadsafe = lambda *args, **options: wake_ups.append(args) or wake(*args, **options)
    return wake_ups


def test_publishes_share_a_batch_and_keep_their_order(hub, mailbox):
    with hub._link.busy():
        acks = [hub.publish(mailbox, number) for number in range(50)]
    assert [ack.result(TIMEOUT_S).duplicate for ack in acks] == [False] * 50
    assert hub._link.batch_sizes() == [50]
    numbers = queue.Queue()
    hub.work(mailbox, lambda task, job: numbers.put(task.json()), concurrency=1)
    assert [numbers.get(timeout=TIMEOUT_S) for _ in acks] == list(range(50))


def test_each_publish_of_a_shared_batch_gets_its_own_answer(hub, mailbox):
    with hub._link.busy():
        first = hub.publish(mailbox, id="a")
        invalid = hub.publish("type:")
        oversized = hub.publish(mailbox, bytes(hub._link.limits.frame_bytes))
        again = hub.publish(mailbox, id="a")
        broadcast = hub.publish("*")
    assert [each.result(TIMEOUT_S).duplicate for each in (first, again)] == [False, True]
    assert invalid.exception(TIMEOUT_S).field == "task.to"
    assert oversized.exception(TIMEOUT_S).limit == "limits.taskBytes"
    assert [[each.index for each in ack.result(TIMEOUT_S).recipients] for ack in (first, broadcast)] == [[], [0]]
    assert hub._link.batch_sizes() == [4]


def test_a_publish_batch_raises_all_its_refusals_and_the_other_tasks_are_accepted(hub, mailbox):
    tasks = task("type:"), task(mailbox, id="good"), task(mailbox, bytes(hub._link.limits.task_bytes))
    with pytest.raises(HubError, match="capability.*; the task has"):
        hub.publish_batch(tasks).result(TIMEOUT_S)
    assert state_of(hub, mailbox, "good")


def test_an_empty_publish_batch_gets_the_durability_of_the_broker(hub, mailbox):
    ack = hub.publish_batch([]).result(TIMEOUT_S)
    assert (list(ack.created), ack.durability) == ([], hub.publish(mailbox).result(TIMEOUT_S).durability)


def test_an_empty_publish_batch_fails_on_a_closed_hub(hub):
    hub.close()
    assert "the session has ended" in str(hub.publish_batch([]).exception(TIMEOUT_S))


def test_a_publish_batch_is_split_only_after_256_kib_of_its_own_tasks(hub, mailbox):
    size = task(mailbox, bytes(200)).ByteSize()
    fitting = 256 * 1024 // size
    with hub._link.busy():
        hub.publish(mailbox, bytes(200_000))
        ack = hub.publish_batch([task(mailbox, bytes(200))] * (fitting + 5))
    assert len(ack.result(TIMEOUT_S).created) == fitting + 5
    assert hub._link.batch_sizes() == [1, fitting, 5]


def test_a_batch_whose_ack_is_lost_is_resent_and_stored_once(hub, mailbox):
    hub._link.loses_next_ack = True
    with hub._link.busy():
        acks = [hub.publish(mailbox), hub.publish(mailbox, id="chosen")]
    until(lambda: not hub._link.loses_next_ack)
    hub._link.disconnect()
    assert [ack.result(TIMEOUT_S).duplicate for ack in acks] == [False, None]
    assert len(list(hub.list_tasks(mailbox))) == 2


def test_a_cancel_finds_a_task_that_was_still_queued_for_sending(hub, mailbox):
    with hub._link.busy():
        hub.publish(mailbox, id="a")
        cancelled = hub.cancel(mailbox, "a")
    assert cancelled.result(TIMEOUT_S) == "cancelled"


def test_close_sends_the_publishes_that_are_still_queued(hub, other, mailbox):
    with hub._link.busy():
        acks = [hub.publish(mailbox) for _ in range(20)]
    hub.close()
    assert not any(ack.exception(0) for ack in acks)
    assert len(list(other.list_tasks(mailbox))) == 20


def test_a_frame_of_results_wakes_the_loop_once_and_needs_no_thread(hub, other, mailbox):
    other.work(mailbox, lambda task, job: task.payload)
    hub._link.deliveries_per_frame, hub._threads.run = 30, None

    async def main():
        wake_ups = count_wake_ups(asyncio.get_running_loop())

        async def ask(number):
            return (await hub.request(mailbox, number)).json()

        assert await asyncio.gather(*map(ask, range(30))) == list(range(30))
        assert len(wake_ups) == 1

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))


def test_a_frame_of_tasks_for_an_async_handler_wakes_the_loop_once_and_needs_no_thread(hub, other, mailbox):
    hub._link.deliveries_per_frame, hub._threads.run = 30, None

    async def echo(task, job):
        return task.payload

    async def main():
        wake_ups = count_wake_ups(asyncio.get_running_loop())
        worker = hub.work(mailbox, echo, concurrency=30)
        requests = [other.request(mailbox, number) for number in range(30)]
        while not all(request.done() for request in requests):
            await asyncio.sleep(0.001)
        assert [request.result().json() for request in requests] == list(range(30))
        assert len(wake_ups) == 1
        worker.close()

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))


def test_a_done_callback_of_a_request_may_wait_for_another_request(hub, mailbox):
    texts = queue.Queue()
    first = hub.request(mailbox, "first")
    first.add_done_callback(lambda _: texts.put(hub.request(mailbox, "second").result(TIMEOUT_S).text()))
    hub.work(mailbox, lambda task, job: task.text())
    assert texts.get(timeout=TIMEOUT_S) == "second"


def test_the_session_goes_on_while_an_async_handler_blocks_its_loop(hub, mailbox):
    async def blocking(task, job):
        round_trip(hub)
        return "done"

    async def main():
        hub.work(mailbox, blocking)
        return await hub.request(mailbox)

    assert asyncio.run(asyncio.wait_for(main(), TIMEOUT_S)).text() == "done"


def test_the_task_of_an_async_handler_is_settled_only_after_its_output_is_stored(hub, other, mailbox):
    async def handler(task, job):
        with hub._link.busy():
            for chunk in "abc":
                job.emit(chunk)

    async def main():
        hub.work(mailbox, handler)
        await other.request(mailbox)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))
    kinds = [kind for frame in hub._link.sent for kind in ("settle", "write") if getattr(frame, kind)]
    assert kinds == ["write", "write", "settle"]


@pytest.mark.parametrize("call", [Hub.publish, Hub.cancel])
def test_a_done_callback_may_wait_for_a_loop_on_which_a_handler_ends(hub, other, mailbox, call):
    async def main():
        loop, started, proceed, waited = asyncio.get_running_loop(), asyncio.Event(), asyncio.Event(), asyncio.Event()

        async def handler(task, job):
            started.set()
            await proceed.wait()

        async def end_handler():
            proceed.set()
            while worker._running:
                await asyncio.sleep(0)

        def callback(_):
            asyncio.run_coroutine_threadsafe(end_handler(), loop).result(TIMEOUT_S)
            loop.call_soon_threadsafe(waited.set)

        worker = hub.work(mailbox, handler)
        other.publish(mailbox)
        await started.wait()
        with hub._link.busy():
            call(hub, f"{mailbox}-other", "a").add_done_callback(callback)
        await waited.wait()

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))


def test_done_callbacks_of_publishes_run_in_order_unless_removed_and_also_after_one_has_raised(hub, mailbox):
    called = []
    with hub._link.busy():
        acks = [hub.publish(mailbox) for _ in range(3)]
        for ack in acks:
            ack.add_done_callback(lambda _: 1 / 0)
            ack.add_done_callback(called.append)
        assert acks[1].remove_done_callback(called.append) == 1
    hub.close()
    assert called == [acks[0], acks[2]]


@pytest.mark.parametrize("error", [SystemExit, KeyboardInterrupt])
def test_a_signal_while_a_result_is_encoded_ends_the_loop_and_requeues_the_task(hub, other, mailbox, error):
    workers = []

    def interrupt(*_):
        raise error

    class Interrupted:
        def tolist(self):
            signal.raise_signal(signal.SIGUSR1)

    async def handler(task, job):
        return Interrupted()

    async def main():
        workers.append(hub.work(mailbox, handler))
        await other.request(mailbox, max_attempts=1)

    # Keeps the task from being delivered again.
    after_each_delivery(hub, lambda: workers[0].stop())
    previous = signal.signal(signal.SIGUSR1, interrupt)
    try:
        with pytest.raises(error):
            asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert until(hub._link.verdicts) == ["released"]
    assert workers[0]._running == set()
    assert hub._session.held == {}


def test_an_async_handler_that_exits_fails_its_task(hub, other, mailbox):
    async def handler(task, job):
        sys.exit(1)

    async def main():
        hub.work(mailbox, handler)
        with pytest.raises(TaskFailedError, match="SystemExit: 1"):
            await other.request(mailbox, max_attempts=1)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))
    assert until(hub._link.verdicts) == ["failed"]


def test_a_task_is_requeued_if_the_loop_of_its_handler_closes_before_the_wake_up(hub, other, mailbox):
    async def handler(task, job):
        pass

    async def work():
        return hub.work(mailbox, handler)

    def close_loop():
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()

    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    worker = asyncio.run_coroutine_threadsafe(work(), loop).result(TIMEOUT_S)
    after_each_delivery(hub, close_loop)
    other.publish(mailbox)
    assert until(hub._link.verdicts) == ["released"]
    with hub._session.lock:
        assert worker._running == set()
        assert hub._session.held == {}


def test_hubs_with_the_same_random_state_generate_different_ids_at_different_times(hub, other, monkeypatch):
    round_trip(other)
    other._sender.publisher._random.setstate(hub._sender.publisher._random.getstate())
    monkeypatch.setattr(time, "time_ns", lambda: 1)
    first = hub._sender.publisher.new_id("a")
    monkeypatch.setattr(time, "time_ns", lambda: 2)
    assert other._sender.publisher.new_id("a") != first


def test_hubs_with_the_same_random_state_and_clock_generate_different_ids_after_a_reconnect(hub, other, monkeypatch):
    round_trip(other)
    other._sender.publisher._random.setstate(hub._sender.publisher._random.getstate())
    hub._link.disconnect()
    round_trip(hub)
    monkeypatch.setattr(time, "time_ns", lambda: 1)
    assert hub._sender.publisher.new_id("a") != other._sender.publisher.new_id("a")
