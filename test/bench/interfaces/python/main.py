"""The load program for Python. Its argument is `LoadOptions` of ../load.ts as JSON."""

import itertools
import json
import sys
import time
from pathlib import Path

import uvloop

from agenthub import Hub, Job, Task

OPTIONS = json.loads(sys.argv[1])
MAILBOXES = OPTIONS["mailboxes"]


async def echo(task: Task, _job: Job) -> str:
    return task.text()


async def step(task: Task, job: Job) -> str:
    async def read() -> str:
        return task.text()

    return await job.step("echo", read)


async def subtask(task: Task, job: Job) -> str:
    return (await job.request(MAILBOXES["request"], task.text(), key="echo")).text()


async def stream(task: Task, job: Job) -> None:
    text = task.text()
    size = len(text) // OPTIONS["chunks"]
    for at in range(0, len(text), size):
        await job.emit(text[at : at + size])


async def ask(hub: Hub, operation: str, text: str) -> str:
    if operation != "stream":
        return (await hub.request(MAILBOXES[operation], text)).text()
    events = hub.stream(MAILBOXES[operation], text)
    return "".join([event.content.text() async for event in events if event.kind == "output"])


async def request(hub: Hub, prose: str) -> None:
    counter = itertools.count(1)

    async def repeat(load: dict, ms: float) -> list[float]:
        times = []
        end = time.perf_counter() + ms / 1000
        while time.perf_counter() < end:
            text = f"{next(counter):08}{prose[8 : load['bytes']]}"
            started = time.perf_counter()
            answer = await ask(hub, load["operation"], text)
            times.append((time.perf_counter() - started) * 1000)
            if answer != text:
                raise ValueError(f"wrong answer to {load}: {answer[:200]}")
        return times

    for load in OPTIONS["loads"]:
        await repeat(load, OPTIONS["warmUpMs"])
        print("measuring", flush=True)
        print(json.dumps(await repeat(load, OPTIONS["measureMs"])), flush=True)


async def main(prose: str) -> None:
    async with Hub(OPTIONS["address"], connect_timeout_s=10) as hub:
        if OPTIONS["role"] == "worker":
            for operation, handler in {"request": echo, "step": step, "subtask": subtask, "stream": stream}.items():
                hub.work(MAILBOXES[operation], handler)
        else:
            await request(hub, prose)
        print("ready", flush=True)
        await hub.wait_closed()


uvloop.run(main(Path(OPTIONS["textFile"]).read_text()))
