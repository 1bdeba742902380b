"""Redis Streams as usual: one XADD for each token, and one blocking XREAD for each chat. An empty entry ends a stream."""

import asyncio
import uuid
from collections.abc import Awaitable, Callable

from chats import serve_loads
from redis.asyncio import Redis, from_url
from tokens import model

PROMPTS = "prompts"


def connect(address: str) -> Redis:
    return from_url(f"redis://{address}", decode_responses=True, max_connections=20_000, socket_timeout=None)


def new_key() -> str:
    return uuid.uuid4().hex


async def answer_prompts(client: Redis, add: Callable[[str, str], Awaitable[object]]) -> None:
    """Takes the prompts from a list, and calls `add` with the key of the stream and each token."""

    async def answer(key: str, prompt: str) -> None:
        async for token in model(prompt):
            await add(key, token)
        await add(key, "")

    print("ready", flush=True)
    async with asyncio.TaskGroup() as group:
        while True:
            _, messages = await client.blmpop(0, 1, PROMPTS, direction="RIGHT", count=100)
            for message in messages:
                group.create_task(answer(*message.split(" ", 1)))


async def work(address: str) -> None:
    client = connect(address)
    await answer_prompts(client, lambda key, token: client.xadd(key, {"t": token}))


async def read(address: str) -> None:
    client = connect(address)

    async def ask(prompt: str, on_token: Callable[[str], None]) -> None:
        key, cursor = new_key(), "0"
        await client.lpush(PROMPTS, f"{key} {prompt}")
        while True:
            [(_, entries)] = await client.xread({key: cursor}, block=0)
            cursor = entries[-1][0]
            for _, fields in entries:
                if not fields["t"]:
                    return
                on_token(fields["t"])

    await serve_loads(ask)
