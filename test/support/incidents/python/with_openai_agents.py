"""The agent of ../site.ts on the OpenAI Agents SDK."""

from agents import Agent, OpenAIChatCompletionsModel, function_tool
from incident_app import app_of, look_up
from openai import AsyncOpenAI

from agenthub.frameworks.openai_agents import Runner


@app_of
def app(key, retries, stall_s):
    async def ask(run: str) -> str:
        """Asks an agent."""
        return (await Runner.run(agent, run, stall_timeout_s=stall_s, output="text")).final_output

    model = OpenAIChatCompletionsModel("mock", AsyncOpenAI(api_key=key, max_retries=retries))
    agent = Agent("agent", model=model, tools=[function_tool(look_up), function_tool(ask)])
    return ask
