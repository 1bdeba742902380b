"""The agent of ../site.ts on LangChain."""

from incident_app import app_of, look_up
from langchain.agents import create_agent
from langchain_openai import ChatOpenAI

from agenthub.frameworks.langchain import durable


@app_of
def app(key, retries, stall_s):
    async def ask(run: str) -> str:
        """Asks an agent."""
        state = await agent.ainvoke({"messages": [{"role": "user", "content": run}]})
        return str(state["messages"][-1].text)

    model = ChatOpenAI(model="mock", api_key=key, max_retries=retries, use_responses_api=False)
    agent = create_agent(model, tools=[look_up, ask], middleware=durable(stall_timeout_s=stall_s, output="text"))
    return ask
