import agents
from openai import AsyncOpenAI
from overhead import CLIENT, PROMPT, measure, search

from agenthub.frameworks.openai_agents import Runner


async def run(runner, deps):
    return (await runner.run(agent, PROMPT, context=deps)).final_output


model = agents.OpenAIChatCompletionsModel("mock", AsyncOpenAI(**CLIENT))
agent = agents.Agent("shop", model=model, tools=[agents.function_tool(search)])
measure(run, agents.Runner, Runner)
