import os

from cases import Case, ask_policy
from langchain.agents import create_agent
from langchain.tools import ToolRuntime
from langchain_tools import look_up_order, model
from langgraph.checkpoint.sqlite.aio import AsyncSqliteSaver
from langgraph.types import interrupt

from agenthub import App
from agenthub.frameworks.langgraph import run_turn


async def refund(order_id: str, euros: int, runtime: ToolRuntime[Case]) -> str:
    """Refunds an order."""
    call_id, arguments = runtime.tool_call_id, {"order_id": order_id, "euros": euros}
    question = {"type": "tool-approval", "tool": "refund", "toolCallId": call_id, "arguments": arguments}
    return await runtime.context.refund(euros) if interrupt(question, response_schema=bool) else "Not approved."


app = App()


@app.handler("type:support")
async def support(question: str) -> str:
    async with AsyncSqliteSaver.from_conn_string(os.environ["CHECKPOINTS"]) as checkpointer:
        graph = create_agent(model, [look_up_order, ask_policy, refund], checkpointer=checkpointer)
        state = await run_turn(
            graph, {"messages": [("user", question)]}, context=Case(), state=["orders"], output="parts"
        )
    return str(state["messages"][-1].text)
