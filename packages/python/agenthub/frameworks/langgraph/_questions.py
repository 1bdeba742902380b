"""Turns the interrupt of a graph into questions."""

from typing import Any

from agenthub._workers.job import Job
from agenthub.frameworks._shared import ask_approval
from agenthub.frameworks.langgraph._checkpoints import Graph

# The key in the metadata of a graph whose HumanInTheLoopMiddleware asks in the form that all adapters use.
TOOL_APPROVALS = "agenthub_tool_approvals"


async def answer_to(job: Job, graph: Graph, interrupt: dict[str, Any]) -> object:
    value = interrupt["value"]
    if not ((graph.config or {}).get("metadata", {}).get(TOOL_APPROVALS) and is_yes_or_no(value)):
        return await job.ask(value, answer=interrupt["schema"])
    decisions = []
    for index, action in enumerate(value["action_requests"]):
        answer = await ask_approval(job, action["name"], f"{interrupt['id']}:{index}", action["args"])
        decisions.append({"type": "approve"} if answer else {"type": "reject", "message": answer.reason})
    return {"decisions": decisions}


def is_yes_or_no(value: object) -> bool:
    reviews = value.get("review_configs", ()) if isinstance(value, dict) else ()
    return bool(reviews) and all({"approve", "reject"} <= set(each["allowed_decisions"]) for each in reviews)
