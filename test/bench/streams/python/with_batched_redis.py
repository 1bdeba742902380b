"""Redis Streams with batches: one pipeline for the XADDs of all chats in each tick, and one XREAD for all streams."""

import asyncio
from collections.abc import Callable

from chats import serve_loads
from tokens import now_ms
from with_redis import PROMPTS, answer_prompts, connect, new_key

TICK_MS = 20
# How long a read waits for entries, and thus how soon it includes a new stream.
BLOCK_MS = 20


async def work(address: str) -> None:
    client = connect(address)
    waiting: list[tuple[str, str]] = []
    has_tokens = asyncio.Event()

    async def add(key: str, token: str) -> None:
        waiting.append((key, token))
        has_tokens.set()

    async def send() -> None:
        while await has_tokens.wait():
            has_tokens.clear()
            next_ms = now_ms() + TICK_MS
            pipeline = client.pipeline(transaction=False)
            for key, token in waiting:
                pipeline.execute_command("XADD", key, "*", "t", token)
            waiting.clear()
            await pipeline.execute()
            await asyncio.sleep((next_ms - now_ms()) / 1000)

    await asyncio.gather(send(), answer_prompts(client, add))


async def read(address: str) -> None:
    client = connect(address)
    cursors: dict[str, str] = {}
    queues: dict[str, asyncio.Queue[str]] = {}
    has_streams = asyncio.Event()

    async def receive() -> None:
        while await has_streams.wait():
            for key, entries in await client.xread(cursors, block=BLOCK_MS):
                cursors[key], last = entries[-1]
                for _, fields in entries:
                    queues[key].put_nowait(fields["t"])
                if not last["t"]:
                    del cursors[key], queues[key]
            if not cursors:
                has_streams.clear()

    async def ask(prompt: str, on_token: Callable[[str], None]) -> None:
        key, queue = new_key(), asyncio.Queue[str]()
        cursors[key], queues[key] = "0", queue
        has_streams.set()
        await client.lpush(PROMPTS, f"{key} {prompt}")
        while token := await queue.get():
            on_token(token)

    await asyncio.gather(receive(), serve_loads(ask))
