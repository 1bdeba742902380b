"""The agent of ../site.ts on Pydantic AI."""

from incident_app import app_of, look_up
from openai import AsyncOpenAI
from pydantic_ai import Agent
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agenthub.frameworks.pydantic_ai import AgentHubDurability


@app_of
def app(key, retries, stall_s):
    async def ask(run: str) -> str:
        """Asks an agent."""
        return (await agent.run(run)).output

    provider = OpenAIProvider(openai_client=AsyncOpenAI(api_key=key, max_retries=retries))
    model, durability = (
        OpenAIChatModel("mock", provider=provider),
        AgentHubDurability(stall_timeout_s=stall_s, output="text"),
    )
    agent = Agent(model, name="agent", tools=[look_up, ask], capabilities=[durability])
    return ask
