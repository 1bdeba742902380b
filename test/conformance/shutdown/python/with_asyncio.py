"""The worker of ../workers.ts, which shuts down as docs/reference/python.md describes for asyncio."""

import asyncio
import signal
import sys
from pathlib import Path

from agenthub import Hub


async def handle(task, job):
    await job.emit("started ")
    while not Path(task.text()).exists():
        try:
            await asyncio.sleep(0.02)
        except asyncio.CancelledError:
            if task.id != "stubborn":
                raise
    if task.id == "offline":
        return "started "
    answer = await job.request("helper")
    await job.emit(answer.text())
    return f"started {answer.text()}"


async def main():
    async with Hub() as hub:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, lambda: hub.close(grace_s=float(sys.argv[1])))
        hub.work("jobs", handle, concurrency=2)
        await hub.wait_closed()


asyncio.run(main())
