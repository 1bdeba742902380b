"""Which frames a connection sends for what is queued."""

import itertools
import random
from types import SimpleNamespace

import pytest

from agenthub import task
from agenthub._connection.send_queue import FRAME_BYTES, Item, SendQueue
from agenthub.v1.session_pb2 import DURABILITY_SYNCED, CancelCall, ClientFrame, Extend, Limits, Settlement, Write


def queue_with(frame_bytes=4_000_000, batch_tasks=10_000):
    queue = SendQueue(itertools.count(1), DURABILITY_SYNCED)
    queue.limits = Limits(frame_bytes=frame_bytes, batch_tasks=batch_tasks)
    return queue


def publish(size=0, **fields):
    return Item("publish", task("to", bytes(size), **fields).SerializeToString(), checks_duplicate="id" in fields)


def frames_of(entries, **limits):
    queue = queue_with(**limits)
    for entry in *entries, None:
        queue.put(entry)
    return [ClientFrame.FromString(frame) for frame in queue.frames()]


def task_counts(frames):
    return [sum(len(batch.tasks) for batch in frame.publish) for frame in frames]


def test_queued_items_form_one_frame_with_one_batch_of_each_kind():
    settlements, writes = [Settlement(lease=b"a"), Settlement(lease=b"b")], [Write(lease=b"c"), Write(lease=b"d")]
    entries = []
    for published, settlement, write in zip([publish(), publish(id="x")], settlements, writes):
        entries += published, Item("settle", settlement.SerializeToString()), Item("write", write.SerializeToString())
    tasks = [task("to"), task("to", id="x")]
    assert frames_of(entries) == [
        ClientFrame(
            publish=[{"batch": 1, "tasks": tasks, "durability": DURABILITY_SYNCED, "check_duplicates": [1]}],
            settle=[{"batch": 2, "settlements": settlements}],
            write=[{"batch": 3, "writes": writes}],
        )
    ]


@pytest.mark.parametrize("kind", ["publish", "settle", "write"])
def test_a_lone_item_is_sent_without_waiting_for_another(kind):
    queue = queue_with()
    queue.put(Item(kind, b""))
    # A second read of the queue raises.
    queue._queue = SimpleNamespace(get=[queue._queue.get()].pop, empty=queue._queue.empty)
    assert len(getattr(ClientFrame.FromString(next(queue.frames())), kind)) == 1


@pytest.mark.parametrize(
    "between", [ClientFrame(progress=[{"percent": 1}]), Item("cancel", CancelCall(task_id="a").SerializeToString())]
)
def test_no_item_overtakes_a_cancel_call_or_another_frame(between):
    assert task_counts(frames_of([publish(), publish(), between, publish()])) == [2, 0, 1]


def test_consecutive_extensions_share_a_frame_and_keep_their_place_among_settlements():
    extensions = [Extend(lease=bytes([number]), run_ms=number) for number in range(5)]
    items = [Item("extend", each.SerializeToString()) for each in extensions]
    settlement = Settlement(lease=b"a")
    assert frames_of([*items[:4], Item("settle", settlement.SerializeToString()), items[4]], batch_tasks=3) == [
        ClientFrame(extend=extensions[:3]),
        ClientFrame(extend=extensions[3:4]),
        ClientFrame(settle=[{"batch": 1, "settlements": [settlement]}]),
        ClientFrame(extend=extensions[4:]),
    ]


def test_a_batch_has_at_most_as_many_items_as_the_broker_allows():
    assert task_counts(frames_of([publish() for _ in range(7)], batch_tasks=3)) == [3, 3, 1]


def test_an_item_above_the_frame_size_is_sent_alone():
    assert task_counts(frames_of([publish(), publish(FRAME_BYTES), publish(), publish()])) == [1, 1, 2]


@pytest.mark.parametrize("seed", range(5))
def test_frames_stay_within_the_limit_and_keep_all_tasks_in_order(seed):
    sizes = random.Random(seed).choices([0, 1, *range(115, 130), *range(16_370, 16_390), 65_000], k=300)
    frames = frames_of([publish(size, id=str(index)) for index, size in enumerate(sizes)], frame_bytes=65_536)
    assert max(frame.ByteSize() for frame in frames) <= 65_536
    tasks = [each for frame in frames for each in frame.publish[0].tasks]
    assert [(int(each.id), len(each.payload)) for each in tasks] == list(enumerate(sizes))


def test_a_list_of_tasks_is_split_only_at_the_limits_of_the_broker():
    assert task_counts(frames_of([[publish(200) for _ in range(2500)]], batch_tasks=2000)) == [2000, 500]
    frames = frames_of([[publish(id="a") for _ in range(10_000)]], frame_bytes=65_536)
    assert sum(task_counts(frames)) == 10_000
    assert max(frame.ByteSize() for frame in frames) <= 65_536
