"""Decides what an error of Pydantic AI means for the task."""

from pydantic_ai import AgentRunError, UnexpectedModelBehavior, UserError
from pydantic_ai.durable_exec import is_non_retryable
from pydantic_ai.exceptions import ContentFilterError, RunCancelled

from agenthub._tasks.failures import chain_of
from agenthub._tasks.step_errors import failure_of
from agenthub.frameworks._shared import is_signal, mark_permanent, refuse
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
    is_known = any(failure_of(each) or type(each).__module__.startswith("agenthub.") for each in chain_of(error))
    return not (is_known or isinstance(error, AgentRunError | UserError) or is_signal(error))


def judge(run: Run, error: Exception) -> None:
    """Prepares for the case that the error of a run ends the attempt."""
    if isinstance(error, UserError) and any(text in str(error) for text in REFUSAL_TEXTS):
        refuse(run.job, str(error))
    if any(map(failure_of, chain_of(error))):
        return
    if is_hopeless(error):
        mark_permanent(error)
    elif isinstance(error, UnexpectedModelBehavior) and not run.steps.reject_response(
        error, with_tools=not run.has_acted
    ):
        # Every further attempt would read the same response.
        mark_permanent(error)
