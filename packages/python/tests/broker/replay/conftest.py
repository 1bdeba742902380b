import asyncio

import pytest
from replaying import Effects, run_task

from agenthub import Hub


@pytest.fixture
def effects():
    return Effects()


@pytest.fixture
def run(address, mailbox):
    """`run_task` on a hub of its own. With `level`, the hub takes the cluster for an older one."""

    async def main(handler, level=None, **arguments):
        async with Hub(address, connect_timeout_s=40) as hub:
            if level:
                hub._link.cluster_level = level
            return await run_task(hub, mailbox, handler, **arguments)

    return lambda handler, **arguments: asyncio.run(main(handler, **arguments))
