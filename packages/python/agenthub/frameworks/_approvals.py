"""The question with which every adapter asks for the approval of a tool call."""

from collections.abc import Coroutine
from typing import Any

from agenthub._workers.job import Job


def approve(job: Job, tool: str, call_id: str, arguments: object) -> Coroutine[Any, Any, bool]:
    """Asks whether the tool may run with these JSON arguments. `call_id` is the key of the tool's step.

    As with `Job.ask`, the call blocks in a thread, and returns the answer itself.
    """
    return job.ask(approval_question(tool, call_id, arguments), answer=bool)


def approval_question(tool: str, call_id: str, arguments: object) -> dict[str, object]:
    return {"type": "tool-approval", "tool": tool, "toolCallId": call_id, "arguments": arguments}
