"""The support agent as a LangGraph graph. Its checkpointer remembers each conversation."""

import os
from typing import Any
from uuid import NAMESPACE_OID, uuid5

import shop
from langchain_core.messages import AIMessage, HumanMessage, SystemMessage
from langchain_openai import ChatOpenAI
from langgraph.checkpoint.sqlite.aio import AsyncSqliteSaver
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, ToolRuntime
from langgraph.types import Send, interrupt

from agenthub import App, current_job
from agenthub.frameworks.langgraph import run_turn

CHECKPOINTS = os.environ.get("CHECKPOINTS") or "checkpoints.sqlite"


async def look_up_order(order_id: str) -> str:
    """Finds an order."""
    return await shop.look_up_order(order_id)


async def refund(order_id: str, euros: int, runtime: ToolRuntime) -> str:
    """Refunds an order."""
    call_id, arguments = runtime.tool_call_id, {"order_id": order_id, "euros": euros}
    question = {"type": "tool-approval", "tool": "refund", "toolCallId": call_id, "arguments": arguments}
    if not interrupt(question, response_schema=bool):
        return "The refund was not approved."
    key = uuid5(NAMESPACE_OID, f"{current_job().step_key}:{call_id}")
    return await shop.refund(order_id, euros, key=str(key))


async def ask_policy(question: str) -> str:
    """Asks the expert on the shop's policy."""
    return (await current_job().request("type:policy", question)).text()


tools: list[Any] = [look_up_order, refund, ask_policy]
model = ChatOpenAI(model=shop.MODEL, use_responses_api=False, stream_usage=True)


async def call_model(state: MessagesState) -> MessagesState:
    prompt = [SystemMessage(shop.SUPPORT_PROMPT), *state["messages"]]
    return {"messages": [await model.bind_tools(tools).ainvoke(prompt)]}


def route_calls(state: MessagesState) -> list[Send]:
    """Runs each tool call in its own node, so that a finished call does not run again with an interrupted one."""
    reply = state["messages"][-1]
    return [Send("tools", [call]) for call in reply.tool_calls] if isinstance(reply, AIMessage) else []


async def explain_policy(state: MessagesState) -> MessagesState:
    return {"messages": [await model.ainvoke([SystemMessage(shop.POLICY_PROMPT), *state["messages"]])]}


support_graph = StateGraph(MessagesState).add_node("model", call_model).add_node("tools", ToolNode(tools))
support_graph.add_edge(START, "model").add_conditional_edges("model", route_calls).add_edge("tools", "model")
policy_graph = StateGraph(MessagesState).add_node("model", explain_policy).add_edge(START, "model")
app = App(step_retry=3)


async def answer(graph: StateGraph[MessagesState], question: str) -> str:
    async with AsyncSqliteSaver.from_conn_string(CHECKPOINTS) as checkpointer:
        given = {"messages": [HumanMessage(question)]}
        state = await run_turn(graph.compile(checkpointer), given, answerers=shop.CLERKS, output="text")
    return str(state["messages"][-1].text)


@app.handler("type:support")
async def support(question: str) -> str:
    """Answers a customer's question. Send the conversation's id as the serial key."""
    return await answer(support_graph, question)


@app.handler("type:policy")
async def policy(question: str) -> str:
    """Answers a question about the shop's policy."""
    return await answer(policy_graph, question)
