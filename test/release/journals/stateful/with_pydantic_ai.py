import shop
from cases import Case, ask_policy
from pydantic_ai import Agent, RunContext, Tool

from agenthub import App
from agenthub.frameworks.pydantic_ai import AgentHubDurability


async def look_up_order(ctx: RunContext[Case], order_id: str) -> str:
    return await ctx.deps.look_up_order(order_id)


async def refund(ctx: RunContext[Case], order_id: str, euros: int) -> str:
    return await ctx.deps.refund(euros)


app = App()
agent = Agent(
    f"openai-chat:{shop.MODEL}",
    tools=[look_up_order, ask_policy, Tool(refund, requires_approval=True)],
    capabilities=[AgentHubDurability(state=["orders"], output="parts")],
)


@app.handler("type:support")
async def support(question: str) -> str:
    return (await agent.run(question, deps=Case())).output
