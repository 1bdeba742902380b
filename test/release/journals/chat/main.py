"""main.py SHOP MAILBOX: like main.ts."""

import asyncio
import json
import socket
import sys
from urllib.request import urlopen

import uvicorn

from agenthub import Hub, current_job
from agenthub.chat import ChatRoute, emit_part, read_turn, with_on_finish

APPROVAL = {"type": "tool-approval", "tool": "refund", "toolCallId": "key", "arguments": {}}
ANSWER = {"type": ["boolean", "object"], "properties": {"approved": {"type": "boolean"}, "reason": {"type": "string"}}}

shop, mailbox = sys.argv[1:]


async def call_shop(**call):
    with await asyncio.to_thread(urlopen, shop, json.dumps(call).encode()) as response:
        return json.load(response)


async def answer(task, job):
    turn = await read_turn(task)

    async def show(name):
        async def emit():
            for chunk in await call_shop(chat=turn.chat_id, name=name, key=job.step_key, task=task.id):
                await emit_part(job, chunk)

        await job.step(name, emit)

    if (last := turn.ui_messages[-1])["role"] == "assistant":
        return f"You are in {last['parts'][-1]['output']}."
    if turn.text == "Where am I?":
        return await show("locate")
    await show("plan")
    await job.ask(APPROVAL, answer=ANSWER)
    await show("refund")
    await job.emit("Refunded.")


async def save(turn):
    await call_shop(chat=turn.chat_id, name="save", message=turn.message, task=current_job().task.id)


async def main():
    async with Hub() as hub:
        hub.work(mailbox, with_on_finish(hub, answer, save), concurrency=8)
        route = ChatRoute(hub, mailbox, parts=True, user=lambda scope: "ann", fields={"backoff_ms": 1})
        listener = socket.create_server(("127.0.0.1", 0))
        print(listener.getsockname()[1], flush=True)
        await uvicorn.Server(uvicorn.Config(route, lifespan="off", log_level="warning")).serve([listener])


asyncio.run(main())
