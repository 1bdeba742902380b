import shop
from cases import Case, ask_policy
from langchain.tools import ToolRuntime
from langchain_openai import ChatOpenAI


async def look_up_order(order_id: str, runtime: ToolRuntime[Case]) -> str:
    """Finds an order."""
    return await runtime.context.look_up_order(order_id)


async def refund(order_id: str, euros: int, runtime: ToolRuntime[Case]) -> str:
    """Refunds an order."""
    return await runtime.context.refund(euros)


model = ChatOpenAI(model=shop.MODEL, use_responses_api=False, stream_usage=True)
tools = [look_up_order, ask_policy, refund]
