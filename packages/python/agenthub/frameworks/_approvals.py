"""The question with which every adapter asks for the approval of a tool call."""

from collections.abc import Coroutine
from typing import Any

from agenthub._steps.ids import StepIds
from agenthub._tasks.content import Content, encode_content
from agenthub._workers.job import Job


def approve(job: Job, tool: str, call_id: str, arguments: object) -> Coroutine[Any, Any, bool]:
    """Asks whether the tool may run with these JSON arguments. `call_id` is the key of the tool's step.

    As with `Job.ask`, the call blocks in a thread, and returns the answer itself.
    """
    return job.ask(approval_question(tool, call_id, arguments), answer=bool)


def is_answered(job: Job, tool: str, call_id: str, arguments: object) -> bool:
    """Whether an earlier run has got an answer to this approval. Reads only the loaded journal."""
    run = job._open_run()  # noqa: SLF001 - not public, so not a method.
    if not run.journal.waits and not run.journal.wait_records.by_id:
        return False
    try:
        question = encode_content(approval_question(tool, call_id, arguments), "question")
    except TypeError:
        return False
    # `run_turn` asks outside the step of the node.
    scopes = run.scope(), *run.scope().ancestors
    return any(run.journal.has_ended(StepIds(scope.id).ask(Content(question))) for scope in scopes)


def approval_question(tool: str, call_id: str, arguments: object) -> dict[str, object]:
    return {"type": "tool-approval", "tool": tool, "toolCallId": call_id, "arguments": arguments}
