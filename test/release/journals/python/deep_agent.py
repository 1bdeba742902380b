"""deep_agent.py before|after: a handler of ../../python-journals.test.ts whose agent has no name, and a sub-agent."""

import asyncio
import sys

from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage
from langchain_core.outputs import ChatGeneration, ChatResult

from agenthub import Hub
from agenthub.frameworks.deepagents import create_deep_agent

when = sys.argv[1]


class Model(BaseChatModel):
    @property
    def _llm_type(self):
        return "scripted"

    def bind_tools(self, tools, **options):
        return self

    def _generate(self, messages, stop=None, run_manager=None, **options):
        if (text := messages[-1].text) == "Delegate.":
            arguments = {"description": "Work.", "subagent_type": "general-purpose"}
            message = AIMessage("", tool_calls=[{"name": "task", "id": "call", "args": arguments}])
        elif text == "Work.":
            message = AIMessage("", tool_calls=[{"name": "work", "id": "call", "args": {}}])
        else:
            message = AIMessage(text)
        return ChatResult(generations=[ChatGeneration(message=message)])


def work() -> str:
    """Works."""
    return when


async def delegates(task, job):
    async def run():
        return (await agent.ainvoke({"messages": [("user", "Delegate.")]}))["messages"][-1].text

    agent = create_deep_agent(Model(), [work])
    first = await run()
    await job.ask("go on?", answer=object)
    second = await run()
    await job.sleep(0.001)
    return [first, second]


async def main():
    async with Hub() as hub:
        hub.work("delegates", delegates)
        await hub.wait_closed()


asyncio.run(main())
