"""Prints the events of `type:review` until a task succeeds, first without asyncio and then with it."""

import asyncio
import sys

import grpc

from agenthub import Hub


def tell(event):
    print(event.state, event.executor, event.task and event.task.text(), flush=True)
    return event.state == "succeeded"


async def main(hub):
    async for event in hub.watch("type:review", types=["review"]):
        if tell(event):
            return


with Hub(sys.argv[1], "spy") as hub:
    events = hub.watch("type:review", types=["review"])
    hub.publish("type:review", "no review", type="other")
    hub.publish("type:review", "a text")
    any(map(tell, events))
    asyncio.run(main(hub))
print(list(events))
try:
    Hub(sys.argv[1], "spy").watch("*")
except grpc.RpcError as error:
    print(error.code().name)
