"""The readers of a hub share one call."""

import asyncio
import threading

import pytest
from waiting import TIMEOUT_S, until

from agenthub import Hub, HubError


def tokens(name, count):
    return [f"{name}:{number} " for number in range(count)]


async def answer(task, job):
    name, count, gap_s = task.json()
    for token in tokens(name, count):
        await job.emit(token)
        await asyncio.sleep(gap_s)


async def chunks_of(stream):
    return [event.content.text() async for event in stream if event.kind == "output"]


def calls_of(hub):
    return [len(connection.calls) for connection in hub._sender.readers._connections]


def test_more_readers_than_a_connection_allows_need_no_thread_each(hub, mailbox):
    count = 250
    earlier_threads = set(threading.enumerate())

    async def read(stream):
        return [event.kind async for event in stream]

    async def main():
        streams = [hub.stream(mailbox) for _ in range(count)]
        *others, last = [asyncio.create_task(read(stream)) for stream in streams]
        # With a call of its own, the last reader would be queued behind the others.
        await hub.cancel(mailbox, streams[-1].id)
        assert await last == ["end"]
        await asyncio.to_thread(until, lambda: sum(calls_of(hub)) == 1)
        assert len(set(threading.enumerate()) - earlier_threads) < count / 10
        assert not any(each.done() for each in others)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))
    until(lambda: calls_of(hub) == [0])


def test_readers_get_their_own_chunks_and_a_refusal_ends_no_other_reader(address, mailbox):
    names = [f"chat{number}" for number in range(50)]

    async def main():
        async with Hub(address) as hub:
            hub.work(mailbox, answer, concurrency=len(names))
            read = asyncio.gather(*(chunks_of(hub.stream(mailbox, [name, 10, 0.02])) for name in names))
            with pytest.raises(HubError, match="unknown"):
                await chunks_of(hub.events(mailbox, "unknown"))
            return await read

    assert asyncio.run(asyncio.wait_for(main(), TIMEOUT_S)) == [tokens(name, 10) for name in names]


def test_a_reader_that_pauses_buffers_little_delays_no_other_and_then_gets_the_rest(hub, other, mailbox):
    name = "x" * 20_000
    other.work(mailbox, lambda task, job: (yield from tokens(*task.json())), concurrency=2)
    stream = hub.stream(mailbox, [name, 300])
    events = iter(stream)
    slow = (event.content.text() for event in events if event.kind == "output")
    first = next(slow)
    assert list(other.events(mailbox, stream.id))[-1].kind == "end"
    assert asyncio.run(chunks_of(hub.stream(mailbox, ["fast", 5000]))) == tokens("fast", 5000)
    reader = events.gi_frame.f_locals["reader"]
    assert sum(size for _, size in reader._pages) < 1.2 * 2**20
    assert [first, *slow] == tokens(name, 300)
