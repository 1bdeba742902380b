from cases import Case
from langchain.agents import create_agent
from langchain.agents.middleware import HumanInTheLoopMiddleware
from langchain_tools import model, tools

from agenthub import App
from agenthub.frameworks.langchain import durable

app = App()
agent = create_agent(
    model, tools, middleware=durable([HumanInTheLoopMiddleware({"refund": True})], state=["orders"], output="parts")
)


@app.handler("type:support")
async def support(question: str) -> str:
    state = await agent.ainvoke({"messages": [("user", question)]}, context=Case())
    return str(state["messages"][-1].text)
