"""Each function returns the CPU seconds for a unit of work in a task of so many steps. ../growth.ts has the method."""

import asyncio
import json
import os
import statistics
import sys
import time
from functools import partial

from agenthub import Hub
from agenthub.frameworks._shared import AgentRun, Options


async def tool_call(hub, steps):
    async def handler(task, job):
        with AgentRun(job, "", "", Options(state=True), deps=(notes := [])) as run:
            for number in range(steps):
                await run.tool("read", lambda: notes.append(os.urandom(2048).hex()), str(number))

    hub.work(mailbox := os.urandom(8).hex(), handler)
    before = time.process_time()
    await hub.request(mailbox)
    return (time.process_time() - before) / steps


async def waking(hub, steps, tokens):
    async def handler(task, job):
        async def answer():
            for _ in range(tokens):
                await job.emit("word ")

        for _ in range(steps):
            await job.step("answer", answer)
        for number in range(3):
            await job.ask(number)
            passed_at.setdefault(number, time.process_time())

    answered_at, passed_at = [], {}
    hub.work(mailbox := os.urandom(8).hex(), handler)
    async for event in (stream := hub.stream(mailbox)):
        if event.kind == "question":
            answered_at.append(time.process_time())
            await hub.answer(mailbox, stream.id, "yes")
    return statistics.median(passed_at[number] - at for number, at in enumerate(answered_at))


ROWS = {
    "a tool call with growing state": tool_call,
    "waking after streamed steps": partial(waking, tokens=200),
    "waking after silent steps": partial(waking, tokens=0),
}


async def main(port, sizes):
    async with Hub(f"127.0.0.1:{port}", defaults="0.5") as hub:
        for row in ROWS.values():
            await row(hub, sizes[0])
        return {name: [1000 * await row(hub, size) for size in sizes] for name, row in ROWS.items()}


print(json.dumps(asyncio.run(main(**json.loads(sys.argv[1])))))
