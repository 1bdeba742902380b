"""The support agent on LangChain's `create_agent`."""

import shop
from langchain.agents import create_agent
from langchain.agents.middleware import HumanInTheLoopMiddleware
from langchain_openai import ChatOpenAI

from agenthub import App, current_job
from agenthub.frameworks.langchain import durable


async def look_up_order(order_id: str) -> str:
    """Finds an order."""
    return await shop.look_up_order(order_id)


async def refund(order_id: str, euros: int) -> str:
    """Refunds an order."""
    return await shop.refund(order_id, euros, key=current_job().step_key)


async def ask_policy(question: str) -> str:
    """Asks the expert on the shop's policy."""
    return (await current_job().request("type:policy", question)).text()


app = App(step_retry=3)
model = ChatOpenAI(model=shop.MODEL, use_responses_api=False)
support_agent = create_agent(
    model,
    tools=[look_up_order, refund, ask_policy],
    system_prompt=shop.SUPPORT_PROMPT,
    middleware=durable([HumanInTheLoopMiddleware({"refund": True})], answerers=shop.CLERKS, output="text"),
)
policy_agent = create_agent(model, system_prompt=shop.POLICY_PROMPT, middleware=durable())


@app.handler("type:support")
async def support(question: str) -> str:
    """Answers a customer's question."""
    state = await support_agent.ainvoke({"messages": [{"role": "user", "content": question}]})
    return str(state["messages"][-1].text)


@app.handler("type:policy")
async def policy(question: str) -> str:
    """Answers a question about the shop's policy."""
    state = await policy_agent.ainvoke({"messages": [{"role": "user", "content": question}]})
    return str(state["messages"][-1].text)
