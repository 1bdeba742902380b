"""The support agent on the OpenAI Agents SDK. In this folder: python -m agenthub run with_openai_agents:app --dev"""

import shop
from agents import Agent, function_tool, set_default_openai_api

from agenthub import App, current_job
from agenthub.frameworks.openai_agents import Runner

# Most OpenAI-compatible servers lack the Responses API.
set_default_openai_api("chat_completions")

app = App(step_retry=3)


@function_tool
async def look_up_order(order_id: str) -> str:
    """Describes an order."""
    return await shop.look_up_order(order_id)


@function_tool(needs_approval=True)
async def refund(order_id: str, euros: int) -> str:
    """Pays money back to the customer."""
    return await shop.refund(order_id, euros, key=current_job().step_key)


@function_tool
async def ask_policy(question: str) -> str:
    """Asks a colleague about the shop's policy."""
    return (await current_job().request("type:policy", question)).text()


support_agent = Agent(
    name="support", model=shop.MODEL, instructions=shop.SUPPORT_PROMPT, tools=[look_up_order, refund, ask_policy]
)
policy_agent = Agent(name="policy", model=shop.MODEL, instructions=shop.POLICY_PROMPT)


@app.handler("type:support")
async def support(question: str) -> str:
    """Answers a customer's question."""
    return str((await Runner.run(support_agent, question, answerers=shop.CLERKS, output="text")).final_output)


@app.handler("type:policy")
async def policy(question: str) -> str:
    """Answers a question about the shop's policy."""
    return str((await Runner.run(policy_agent, question)).final_output)
