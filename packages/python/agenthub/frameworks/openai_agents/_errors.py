"""Decides which errors are for the model, for the program and for the broker."""

import asyncio
from collections.abc import Callable
from typing import Any

import agents

from agenthub._tasks.failures import chain_of, classify, is_cancellation, mark_permanent
from agenthub._tasks.messages import TaskFailedError
from agenthub._tasks.step_errors import StepError, failure_of, link_failure
from agenthub.frameworks._shared.error_forms import also_step_error
from agenthub.frameworks._shared.hook_errors import is_refusal
from agenthub.frameworks._shared.refusals import is_signal
from agenthub.frameworks.openai_agents._proxies import call_program, original_fields
from agenthub.frameworks.openai_agents._recording import Recording

# A later attempt would replay the same decisions and responses.
HOPELESS = (
    agents.InputGuardrailTripwireTriggered,
    agents.OutputGuardrailTripwireTriggered,
    agents.ToolInputGuardrailTripwireTriggered,
    agents.ToolOutputGuardrailTripwireTriggered,
    agents.MaxTurnsExceeded,
    agents.ModelRefusalError,
)


def error_of_run(recording: Recording, error: Exception) -> Exception:
    """What the program gets if the SDK's runner raises the error."""
    vars(error).update(original_fields(error))
    cause = error.__cause__
    is_invalid = type(error) is agents.ModelBehaviorError or error in recording.invalid_calls
    if is_invalid and not recording.tool_calls:
        recording.run.reject_response(error, with_tools=True)
    elif is_invalid or isinstance(error, HOPELESS):
        # After a tool has acted, a new response would repeat the effect with another key.
        mark_permanent(error)
        recording.agent_errors.append(error)
    elif type(error) is agents.UserError and isinstance(cause, Exception):
        # The SDK wraps the exceptions of a tool, but a handler catches those of AgentHub by their class.
        if is_signal(cause):
            return cause
        if failure := failure_of(cause):
            error = also_step_error(error, failure)
            error.__cause__ = cause
            link_failure(error, failure)
    if recording.outer and error in recording.agent_errors:
        recording.outer.agent_errors.append(error)
    return error


def is_final_in_hook(error: Exception) -> bool:
    """An invalid response to the agent of a guardrail is requested again."""
    return not isinstance(error, agents.ModelBehaviorError) and is_refusal(error)


async def call_hook(hook: Callable[..., Any], /, *args: object, **kwargs: object) -> Any:
    """For a hook without a step of its own."""
    try:
        return await call_program(hook, *args, **kwargs)
    except Exception as error:
        if is_final_in_hook(error):
            mark_permanent(error)
        raise


def invalid_call(recording: Recording, step: str, message: str) -> Exception:
    """Only another response can correct a tool's arguments, and no retry of its step."""
    error = also_step_error(agents.ModelBehaviorError(message), StepError(step, "ModelBehaviorError", message))
    recording.tool_calls -= 1
    recording.invalid_calls.append(error)
    return error


def ends_attempt(recording: Recording, error: BaseException) -> bool:
    """Whether the error of a tool is meant for the broker, and not for the model."""
    if recording.job.aborted.is_set() or is_signal(error):
        return True
    if isinstance(error, asyncio.CancelledError):
        return bool((task := asyncio.current_task()) and task.cancelling())
    if is_cancellation(error):
        return True
    return classify(error).permanent and not isinstance(error, TaskFailedError) and error not in recording.agent_errors


def is_outage(error: BaseException) -> bool:
    return any(isinstance(each, StepError) and each.outage_ms is not None for each in chain_of(error))
