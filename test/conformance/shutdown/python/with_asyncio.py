"""The worker of ../workers.ts, which shuts down as docs/reference/python.md describes for asyncio."""

import asyncio
import contextlib
import os
import signal
import sys
from pathlib import Path

from parents import parent_on_loop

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


async def with_steps(task, job):
    async def reach(name):
        with Path(f"{task.text()}.{task.id}").open("a") as calls:  # noqa: ASYNC230
            calls.write(f"{name} ")
        while not Path(f"{task.text()}.{task.id}.{name}").exists():
            await asyncio.sleep(0.02)

    async def call(name):
        await job.step(name, lambda: reach(name))

    async def tool():
        await call("first")
        await job.emit("text")
        await call("second")

    await reach("start")
    timeout_s = 0.7 * float(sys.argv[1]) if task.id == "limited" else None
    try:
        await asyncio.gather(call("beside"), job.step("tool", tool, timeout_s=timeout_s))
        await call("last")
    except BaseException:  # noqa: BLE001
        with contextlib.suppress(BaseException):
            await call("undo")
        return "undone"
    return "done"


async def main():
    async with Hub() as hub:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, lambda: hub.close(grace_s=float(sys.argv[1])))
        if os.environ.get("STEPS"):
            hub.work("jobs", with_steps, concurrency=10)
        elif os.environ.get("PARENTS"):
            hub.work("jobs", parent_on_loop, concurrency=10)
        else:
            hub.work("jobs", handle, concurrency=2)
        await hub.wait_closed()


asyncio.run(main())
