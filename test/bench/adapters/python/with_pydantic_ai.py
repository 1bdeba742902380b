from overhead import CLIENT, PROMPT, measure, search
from pydantic_ai import Agent
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agenthub.frameworks.pydantic_ai import AgentHubDurability


async def run(agent, deps):
    return (await agent.run(PROMPT, deps=deps)).output


model = OpenAIChatModel("mock", provider=OpenAIProvider(**CLIENT))
measure(
    run,
    Agent(model, tools=[search]),
    Agent(model, tools=[search], capabilities=[AgentHubDurability(output="text", stream="auto")]),
)
