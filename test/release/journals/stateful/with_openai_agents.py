import shop
from agents import Agent, RunContextWrapper, function_tool, set_default_openai_api
from cases import Case, ask_policy

from agenthub import App
from agenthub.frameworks.openai_agents import Runner

set_default_openai_api("chat_completions")


@function_tool
async def look_up_order(ctx: RunContextWrapper[Case], order_id: str) -> str:
    return await ctx.context.look_up_order(order_id)


@function_tool(needs_approval=True)
async def refund(ctx: RunContextWrapper[Case], order_id: str, euros: int) -> str:
    return await ctx.context.refund(euros)


app = App()
agent = Agent(name="support", model=shop.MODEL, tools=[look_up_order, function_tool(ask_policy), refund])


@app.handler("type:support")
async def support(question: str) -> str:
    return (await Runner.run(agent, question, context=Case(), state=["orders"], output="parts")).final_output
