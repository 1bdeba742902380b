import asyncio

import pytest
from replaying import Effects, run_task

from agenthub import Hub


@pytest.fixture
def impatient(monkeypatch):
    """For a handler that does not repeat its calls."""
    monkeypatch.setattr("agenthub._steps.time_limits.STALL_DELAY_S", 0.2)
    monkeypatch.setattr("agenthub._steps.time_limits.MAX_PATIENCE_S", 0.2)


@pytest.fixture
def effects():
    return Effects()


@pytest.fixture
def run(address, mailbox):
    """`run_task` on a hub of its own."""

    async def main(handler, **arguments):
        async with Hub(address, connect_timeout_s=40) as hub:
            return await run_task(hub, mailbox, handler, **arguments)

    return lambda handler, **arguments: asyncio.run(main(handler, **arguments))
