"""The support agent with Pydantic AI. Run it in this folder: python -m agenthub run with_pydantic_ai:app"""

import shop
from pydantic_ai import Agent

from agenthub import App, current_job
from agenthub.frameworks.pydantic_ai import AgentHubDurability

MODEL = f"openai-chat:{shop.MODEL}"

app = App(step_retry=3)
durability = AgentHubDurability(answerers=shop.CLERKS, output="text")
support_agent = Agent(MODEL, instructions=shop.SUPPORT_PROMPT, capabilities=[durability])
policy_agent = Agent(MODEL, instructions=shop.POLICY_PROMPT, capabilities=[AgentHubDurability()])


@support_agent.tool_plain
async def look_up_order(order_id: str) -> str:
    """Finds the items, the price and the delivery date of an order."""
    return await shop.look_up_order(order_id)


@support_agent.tool_plain(requires_approval=True)
async def refund(order_id: str, euros: int) -> str:
    """Pays money back to the customer."""
    return await shop.refund(order_id, euros, key=current_job().step_key)


@support_agent.tool_plain
async def ask_policy(question: str) -> str:
    """Asks an expert about the policy of the shop."""
    return (await current_job().request("type:policy", question)).text()


@app.handler("type:support")
async def support(question: str) -> str:
    """Answers a customer's question."""
    return (await support_agent.run(question)).output


@app.handler("type:policy")
async def policy(question: str) -> str:
    """Explains the policy of the shop."""
    return (await policy_agent.run(question)).output
