from langchain.agents import create_agent
from langchain_openai import ChatOpenAI
from overhead import CLIENT, PROMPT, measure, search

from agenthub.frameworks.langchain import durable


async def run(agent, deps):
    return (await agent.ainvoke({"messages": [("user", PROMPT)]}, context=deps))["messages"][-1].content


model = ChatOpenAI(model="mock", use_responses_api=False, **CLIENT)
measure(
    run, create_agent(model, [search]), create_agent(model, [search], middleware=durable(output="text", stream="auto"))
)
