"""Resends and answers, with a broker whose acks the test writes."""

import itertools

import grpc
import pytest

from agenthub import task
from agenthub._connection.outbox import Outbox
from agenthub._connection.send_queue import Item, SendQueue
from agenthub.v1.session_pb2 import ClientFrame, Limits, PublishAck, SettleAck, Settlement

EXHAUSTED, UNAVAILABLE = grpc.StatusCode.RESOURCE_EXHAUSTED.value[0], grpc.StatusCode.UNAVAILABLE.value[0]


class Client:
    def __init__(self):
        self.timers, self.delays, self.answered = [], [], []
        self.outbox = Outbox(self.later)
        self.numbers = itertools.count(1)
        self.connect()

    def later(self, ms, call):
        self.delays.append(ms)
        self.timers.append(call)

    def connect(self):
        self.outbox.disconnected()
        self.queue = SendQueue(self.numbers, 0)
        self.queue.limits = Limits(frame_bytes=65_536, batch_tasks=100)
        self.outbox.connected(self.queue)

    def publish(self, ids, together=False):
        tasks = [task("to", id=each).SerializeToString() for each in ids]
        items = [Item("publish", each, self.answered.append, checks_duplicate=True) for each in tasks]
        if together:
            self.outbox.add_together(items)
        else:
            for item in items:
                self.outbox.add(item)
        return items

    def sent(self):
        self.queue.put(None)
        return [ClientFrame.FromString(frame) for frame in self.queue.frames()]

    def batch(self):
        """The number, the ids and the duplicate checks of the only batch that was sent."""
        [frame] = self.sent()
        [batch] = frame.publish
        return batch.batch, "".join(each.id for each in batch.tasks), list(batch.check_duplicates)


@pytest.fixture
def client():
    return Client()


def test_a_new_connection_resends_unanswered_tasks_in_order_and_checks_only_those_that_were_never_sent(client):
    client.publish("a")
    client.outbox.acknowledged(PublishAck(batch=client.batch()[0]))
    client.publish("bc")
    assert client.batch() == (2, "bc", [0, 1])
    client.outbox.disconnected()
    client.publish("d")
    client.connect()
    assert client.batch() == (3, "bcd", [2])


def test_a_retry_has_only_the_refused_tasks_and_checks_those_that_were_certainly_not_stored(client):
    items = client.publish("abcd")
    refused = [
        {"index": index, "code": code, "retry_after_ms": 1} for index, code in [(2, EXHAUSTED), (3, UNAVAILABLE)]
    ]
    client.outbox.acknowledged(PublishAck(batch=client.batch()[0], created=[0], duplicates=[1], refused=refused))
    assert (client.answered, client.sent()) == (items[:2], [])
    [retry] = client.timers
    retry()
    assert client.batch() == (2, "cd", [0])
    client.outbox.acknowledged(PublishAck(batch=2, created=[0]))
    assert [item.duplicate for item in client.answered] == [False, True, False, None]


def test_a_retry_is_dropped_if_a_new_connection_has_resent_the_task(client):
    client.publish("a")
    client.outbox.acknowledged(PublishAck(batch=client.batch()[0], refused=[{"code": EXHAUSTED, "retry_after_ms": 1}]))
    client.connect()
    client.timers.pop()()
    assert client.batch() == (2, "a", [0])


def test_a_lease_is_listed_until_its_settlement_is_accepted_or_refused_for_good(client):
    for lease in b"a", b"b", b"c":
        client.outbox.add(Item("settle", Settlement(lease=lease).SerializeToString(), lease=lease))
    [frame] = client.sent()
    assert client.outbox.leases() == [b"a", b"b", b"c"]
    refused = [{"index": 0, "code": EXHAUSTED}, {"index": 1, "code": UNAVAILABLE, "retry_after_ms": 1}]
    client.outbox.acknowledged(SettleAck(batch=frame.settle[0].batch, refused=refused))
    assert client.outbox.leases() == [b"b"]


def test_a_callback_that_raises_does_not_keep_the_rest_of_its_batch_unanswered(client):
    first, second = client.publish("ab")
    first.on_answer = lambda item: 1 / 0
    client.outbox.acknowledged(PublishAck(batch=client.batch()[0]))
    assert client.answered == [second]


def refuse(client, *delays):
    refused = [{"index": index, "code": EXHAUSTED, "retry_after_ms": ms} for index, ms in enumerate(delays)]
    client.outbox.acknowledged(PublishAck(batch=client.batch()[0], refused=refused))


def test_each_task_of_a_shared_batch_is_retried_after_its_own_delay(client):
    client.publish("abc")
    refuse(client, 100, 5000, 100)
    assert client.delays == [100, 5000]
    client.timers[0]()
    assert client.batch()[1] == "ac"


def test_tasks_that_were_added_together_are_retried_together_after_the_longest_delay(client):
    client.publish("abc", together=True)
    refuse(client, 100, 5000, 100)
    assert client.delays == [5000]
    client.timers[0]()
    assert client.batch()[1] == "abc"


def test_tasks_that_were_added_together_keep_their_own_batch_on_a_new_connection(client):
    client.publish("a")
    client.publish("bc", together=True)
    client.publish("de", together=True)
    client.publish("fg")
    client.connect()
    assert ["".join(each.id for each in frame.publish[0].tasks) for frame in client.sent()] == ["a", "bc", "de", "fg"]
