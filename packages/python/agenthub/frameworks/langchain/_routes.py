"""Keeps the refusal of a tool with `return_direct` from ending the agent.

A batch of HumanInTheLoopMiddleware refuses before the node of the tools. The adapter refuses inside that node, whose
edge ends the agent even after an error. A further node would be a new step of `run_turn`.
"""

from typing import Any

from langchain.agents.middleware import ToolCallRequest
from langgraph.config import get_config

from agenthub.frameworks._shared.private_names import unsupported
from agenthub.frameworks.langchain._parts import open_calls

# The functions with which each task of a node, and then its edge, reads and writes the channels of the graph.
READ, SEND = "__pregel_read", "__pregel_send"


def require_routes(request: ToolCallRequest) -> None:
    """Call before a tool whose call may need `route_by_last_call`."""
    if request.tool and request.tool.return_direct:
        for name in READ, SEND:
            if name not in get_config()["configurable"]:
                raise unsupported("langgraph", name)


def route_by_last_call(request: ToolCallRequest, *, is_refused: bool) -> None:
    """If all calls return directly, the last one has the answer. So only the edge of that call chooses the next node."""
    direct = {each.name for each in request.runtime.tools if each.return_direct}
    calls = open_calls(request.state["messages"]) if request.tool_call["name"] in direct else []
    if not calls or any(each["name"] not in direct for each in calls):
        return
    task = get_config()["configurable"]
    read = task[READ]

    def read_for_edge(select: Any, fresh: bool = False) -> Any:
        state = read(select, fresh)
        if not isinstance(select, list) or "messages" not in select:
            return state
        if request.tool_call["id"] != calls[-1]["id"]:
            task[SEND] = lambda _: None
        elif is_refused and state.get("structured_response") is None:
            # Without a response, the edge leads to the model.
            return state | {"messages": []}
        return state

    task[READ] = read_for_edge
