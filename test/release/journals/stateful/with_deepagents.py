from cases import Case
from langchain_tools import model, tools

from agenthub import App
from agenthub.frameworks.deepagents import create_deep_agent

app = App()
agent = create_deep_agent(model, tools, interrupt_on={"refund": True}, state=["orders"], output="parts")


@app.handler("type:support")
async def support(question: str) -> str:
    state = await agent.ainvoke({"messages": [("user", question)]}, context=Case())
    return str(state["messages"][-1].text)
