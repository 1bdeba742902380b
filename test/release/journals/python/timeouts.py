"""timeouts.py before|after: a handler of ../../python-journals.test.ts whose agent times out before the upgrade."""

import asyncio
import sys

from pydantic_ai import Agent, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.exceptions import RunTimedOut
from pydantic_ai.models.function import FunctionModel

from agenthub import Hub
from agenthub.frameworks.pydantic_ai import AgentHubDurability

when = sys.argv[1]


async def timed_out(task, job):
    async def pay() -> str:
        if when == "before":
            await asyncio.Event().wait()
        return "paid"

    def pay_once(messages, info):
        return ModelResponse([ToolCallPart("pay", {}, "a") if len(messages) == 1 else TextPart("Done.")])

    agent = Agent(FunctionModel(pay_once), capabilities=[AgentHubDurability(output="none")], tools=[pay])
    try:
        outcome = (await agent.run("Pay.", timeout=1 if when == "before" else 600)).output
    except RunTimedOut:
        outcome = await job.step("fallback", lambda: f"fallback {when}")
    await job.ask("go on?", answer=object)
    return [outcome]


async def main():
    async with Hub() as hub:
        hub.work("timed_out", timed_out, **({"defaults": "0.8"} if when == "before" else {}))
        await hub.wait_closed()


asyncio.run(main())
