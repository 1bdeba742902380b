"""The loads of a reader, as in ../chats.ts."""

import asyncio
import json
import math
import random
import statistics
import sys
from collections import defaultdict
from collections.abc import Awaitable, Callable

from tokens import TOKENS, Answer, now_ms, prompt_for

Ask = Callable[[str, Callable[[str], None]], Awaitable[None]]
Request = Callable[[str], Awaitable[None]]


async def serve_loads(ask: Ask, request: Request | None = None) -> None:
    """Runs the load that each line of the standard input names, and prints its result."""
    print("ready", flush=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        name, options = json.loads(line)
        load = run_chats(ask, options) if name == "runChats" else first_token(ask, request, options)
        print(json.dumps(await load), flush=True)


async def run_chats(ask: Ask, plan: dict[str, float]) -> dict[str, float]:
    from_ms, to_ms, end_ms, chats = plan["fromMs"], plan["toMs"], plan["endMs"], int(plan["chats"])
    delays: list[float] = []
    tokens = 0

    def record(due_ms: float) -> None:
        nonlocal tokens
        at_ms = now_ms()
        if at_ms >= from_ms and due_ms < to_ms:
            delays.append(at_ms - due_ms)
            tokens += at_ms < to_ms

    async def chat(index: int) -> None:
        start_ms = plan["startMs"] + (plan["startedMs"] - plan["startMs"]) * index / chats
        await asyncio.sleep((start_ms - now_ms()) / 1000)
        count = random.randint(1, TOKENS)
        while now_ms() < end_ms:
            await turn(ask, prompt_for(count, end_ms), record)
            count = TOKENS

    await asyncio.gather(*map(chat, range(chats)))
    delays.sort()
    p50, p99 = (delays[math.ceil(share * len(delays)) - 1] for share in (0.5, 0.99))
    return {"tokens": tokens, "p50": p50, "p99": p99}


async def first_token(ask: Ask, request: Request | None, turns: dict[str, int]) -> dict[str, float]:
    async def time_turn() -> float:
        await asyncio.sleep(turns["pauseMs"] / 1000)
        arrivals: list[float] = []
        asked_ms = now_ms()
        await turn(ask, prompt_for(turns["tokens"], asked_ms + 60_000), lambda _: arrivals.append(now_ms()))
        return arrivals[0] - asked_ms

    async def time_request(request: Request) -> float:
        await asyncio.sleep(turns["pauseMs"] / 1000)
        asked_ms = now_ms()
        await request(prompt_for(turns["tokens"], asked_ms + 60_000))
        return now_ms() - asked_ms

    times: dict[str, list[float]] = defaultdict(list)
    for _ in range(turns["warm"] + turns["measured"]):
        times["firstTokenMs"].append(await time_turn())
        if request:
            times["requestMs"].append(await time_request(request))
    return {name: statistics.median_low(each[turns["warm"] :]) for name, each in times.items()}


async def turn(ask: Ask, prompt: str, on_token: Callable[[float], None]) -> None:
    answer = Answer(on_token)
    await ask(prompt, answer.add)
    answer.end()
