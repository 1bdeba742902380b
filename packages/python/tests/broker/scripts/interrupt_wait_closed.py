"""Awaits `wait_closed` of two hubs. The broker refuses the worker of the first, and Ctrl-C ends the second."""

import asyncio
import signal
import sys

from agenthub import Hub


async def main(address):
    hub = Hub(address, "nosy")
    hub.work("dead:planner", print)
    try:
        await hub.wait_closed()
    except RuntimeError as error:
        print(error)
    asyncio.get_running_loop().call_soon(signal.raise_signal, signal.SIGINT)
    await Hub(address, "patient").wait_closed()


try:
    asyncio.run(main(sys.argv[1]))
except KeyboardInterrupt:
    print("ended")
