"""Decides what an error of Pydantic AI means for the task."""

from pydantic_ai import AgentRunError, UnexpectedModelBehavior, UserError
from pydantic_ai.durable_exec import is_non_retryable
from pydantic_ai.exceptions import ContentFilterError, RunCancelled

from agenthub._tasks.failures import chain_of, mark_permanent
from agenthub._tasks.step_errors import failure_of
from agenthub.frameworks._shared.changes import REJECTED_RESPONSE, report_change
from agenthub.frameworks._shared.hook_errors import is_from_program, is_refusal
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks.pydantic_ai._approvals import has_earlier_question
from agenthub.frameworks.pydantic_ai._run import Run

# Pydantic AI has no class for the features that it refuses in a durable run.
REFUSAL_TEXTS = "AgentHub", "durable step"


def is_hopeless(error: Exception) -> bool:
    """Unlike Pydantic AI's other engines, this one can request an invalid response again."""
    if isinstance(error, ExceptionGroup):
        return all(map(is_hopeless, error.exceptions))
    if isinstance(error, UnexpectedModelBehavior):
        return isinstance(error, ContentFilterError)
    return is_non_retryable(error) or isinstance(error, RunCancelled)


def is_from_hook(error: Exception) -> bool:
    """Whether the program has raised the error outside all steps, so that a later run may not raise it."""
    return is_from_program(error) and not isinstance(error, AgentRunError | UserError)


def is_final(error: Exception) -> bool:
    """For the error of a hook or of another callback."""
    return is_from_hook(error) and is_refusal(error)


def has_continued_before(run: Run) -> bool:
    """Whether an earlier run has done more with the last response than this one."""
    return run.has_record("model") or any(
        run.recorded_tool(call.tool_name, call.tool_call_id) or has_earlier_question(run, call)
        for call in run.last_calls
    )


async def judge(run: Run, error: Exception) -> None:
    """Prepares for the case that the error of a run ends the attempt."""
    if isinstance(error, UserError) and any(text in str(error) for text in REFUSAL_TEXTS):
        refuse(run.job, str(error))
    if any(map(failure_of, chain_of(error))):
        return
    if isinstance(error, UnexpectedModelBehavior) and has_continued_before(run):
        await report_change(run.job, REJECTED_RESPONSE)
    # In replay version 1, no step records the error of a hook.
    if is_hopeless(error) or (run.began_in_version_1 and is_final(error)):
        mark_permanent(error)
    elif isinstance(error, UnexpectedModelBehavior) and not run.steps.reject_response(
        error, with_tools=not run.has_acted
    ):
        # Every further attempt would read the same response.
        mark_permanent(error)
