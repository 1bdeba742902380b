"""Calls that would block the event loop of the async handlers, and a loop that ends before its hub."""

import asyncio

import pytest
from waiting import TIMEOUT_S, until


async def think(task, job):
    return "thought"


def test_result_raises_instead_of_blocking_the_loop(hub, mailbox):
    async def main():
        hub.work(mailbox, think)
        request = hub.request(mailbox)
        with pytest.raises(RuntimeError, match="^await the request: "):
            request.result(1)
        assert (await request).text() == request.result().text() == "thought"

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))


def test_wait_raises_and_closing_returns_at_once(hub, other, mailbox):
    async def main():
        begun, left = asyncio.Event(), asyncio.Event()

        async def handler(task, job):
            begun.set()
            await left.wait()
            return "thought"

        with other:
            other.work(mailbox, handler)
            request = hub.request(mailbox)
            await begun.wait()
            with pytest.raises(RuntimeError, match=r"^`await hub.wait_closed\(\)`: "):
                other.wait()
        left.set()
        assert (await request).text() == "thought"

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))


def test_a_task_is_requeued_without_using_an_attempt_if_the_loop_has_ended(hub, other, mailbox, caplog):
    async def main():
        other.work(mailbox, think)

    def requeued():
        found = hub.get_task(mailbox, "a").result(TIMEOUT_S)
        return found.state == "delayed" and found

    asyncio.run(main())
    hub.publish(mailbox, id="a").result(TIMEOUT_S)
    assert until(requeued).attempts == 0
    assert f"can't work on {mailbox}, because the event loop has ended" in caplog.text
