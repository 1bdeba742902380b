"""Measures one framework with and without its adapter. ../overhead.ts has the options and the method."""

import array
import asyncio
import gc
import json
import sys
import time
from collections import Counter
from dataclasses import dataclass

from agenthub import Hub

LOAD = json.loads(sys.argv[1])
CLIENT = {"base_url": LOAD["url"], "api_key": "unused"}
PROMPT = "Find tea."


@dataclass
class Deps:
    user: str
    vectors: object
    texts: list[str]


async def search(query: str) -> str:
    """Finds a product."""
    return query


def measure(run, alone, adapted):
    """`run` gets one of the other two arguments and the deps, and returns the agent's answer."""
    small = Deps("Ann", array.array("f"), [])
    large = Deps("Ann", array.array("f", [0.5]) * 12_500_000, [f"{number:<20000}" for number in range(2500)])
    rounds = [Counter() for _ in range(1 + LOAD["rounds"])]

    async def handler(task, job):
        return await run(adapted, large if task.text() == "large" else small)

    async def main():
        async with Hub(f"127.0.0.1:{LOAD['port']}") as hub:
            hub.work("agent", handler)
            for cpu_ms in rounds:
                # Otherwise a full collection of the imported modules would count for one variant.
                gc.freeze()
                for name in ("alone", "adapted", "large") * LOAD["runs"]:
                    before = time.process_time()
                    answer = await run(alone, small) if name == "alone" else (await hub.request("agent", name)).text()
                    cpu_ms[name] += (time.process_time() - before) * 1000 / LOAD["runs"]
                    assert answer == LOAD["answer"]

    asyncio.run(main())
    print(json.dumps(rounds[1:]))
