"""Each function returns the CPU seconds for a unit of work in a task of so many steps. ../growth.ts has the method."""

import asyncio
import json
import os
import statistics
import sys
import time
from functools import partial
from itertools import pairwise

from agenthub import Hub
from agenthub.chat import ChatRoute
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.options import Options


async def tool_call(hub, steps):
    async def handler(task, job):
        with AgentRun(job, "", "", Options(state=True), deps=(notes := [])) as run:
            for number in range(steps):
                await run.tool("read", lambda: notes.append(os.urandom(2048).hex()), str(number))

    hub.work(mailbox := os.urandom(8).hex(), handler)
    before = time.process_time()
    await hub.request(mailbox)
    return (time.process_time() - before) / steps


async def answer(job, tokens):
    for _ in range(tokens):
        await job.emit("word ")


async def waking(hub, steps, tokens):
    async def handler(task, job):
        for _ in range(steps):
            await job.step("answer", partial(answer, job, tokens))
        for number in range(3):
            await job.ask(number, answer=object)
            passed_at.setdefault(number, time.process_time())

    answered_at, passed_at = [], {}
    hub.work(mailbox := os.urandom(8).hex(), handler)
    async for event in (stream := hub.stream(mailbox)):
        if event.kind == "question":
            answered_at.append(time.process_time())
            await hub.answer(mailbox, stream.id, "yes", question=event.number)
    return statistics.median(passed_at[number] - at for number, at in enumerate(answered_at))


class OverloadedError(Exception):
    status_code = 529


async def postponement(hub, steps, tokens):
    async def model():
        called_at.append(time.process_time())
        if len(called_at) <= 3:
            raise OverloadedError

    async def handler(task, job):
        for _ in range(steps):
            await job.step("answer", partial(answer, job, tokens))
        with AgentRun(job, "", "", Options()) as run:
            await run.model("model", model)

    called_at = []
    hub.work(mailbox := os.urandom(8).hex(), handler)
    # Only postponements let a task with two attempts survive three failures.
    await hub.request(mailbox, max_attempts=2)
    return statistics.median(later - at for at, later in pairwise(called_at))


async def resumed_tokens(hub, steps, tokens=20):
    async def handler(task, job):
        for number in range(steps):
            await answer(job, tokens)
            call = {"toolCallId": str(number)}
            await job.emit({"type": "tool-input-available", **call, "toolName": "read", "input": {}})
            await job.emit({"type": "tool-output-available", **call, "output": "x" * 4096})
        await job.emit("LAST")
        await may_end.wait()

    async def read(method, path, body=b""):
        async def send(message):
            if b"LAST" in message.get("body", b""):
                read_at.append(time.process_time())
                requests.put_nowait({"type": "http.disconnect"})

        requests, read_at, before = asyncio.Queue(), [], time.process_time()
        requests.put_nowait({"type": "http.request", "body": body})
        headers = [(b"content-type", b"application/json")]
        await route({"type": "http", "method": method, "path": path, "headers": headers}, requests.get, send)
        return read_at[0] - before

    may_end = asyncio.Event()
    hub.work(mailbox := os.urandom(8).hex(), handler)
    route = ChatRoute(hub, mailbox, user=lambda _: "ann", parts=True)
    message = {"id": "m", "role": "user", "parts": [{"type": "text", "text": "Hi"}]}
    await read("POST", "/", json.dumps({"id": "c", "messages": [message]}).encode())
    seconds = await read("GET", "/c/stream")
    may_end.set()
    return 1000 * seconds / (steps * tokens)


ROWS = {
    "a tool call with growing state": tool_call,
    "waking after streamed steps": partial(waking, tokens=50),
    "waking after silent steps": partial(waking, tokens=0),
    "a postponement after streamed steps": partial(postponement, tokens=50),
    "a postponement after silent steps": partial(postponement, tokens=0),
    "1,000 tokens of a resumed chat": resumed_tokens,
}


async def main(port, sizes):
    async with Hub(f"127.0.0.1:{port}") as hub:
        for row in ROWS.values():
            await row(hub, sizes[0])
        return {name: [1000 * await row(hub, size) for size in sizes] for name, row in ROWS.items()}


print(json.dumps(asyncio.run(main(**json.loads(sys.argv[1])))))
