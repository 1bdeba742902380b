"""Keeps a response whose finish reason reports a failure from becoming a result."""

from pydantic_ai import ModelMessage, ModelResponse, ModelRetry
from pydantic_ai.exceptions import ModelAPIError, ModelUnavailableError

from agenthub.frameworks._shared.changes import is_catching_up
from agenthub.frameworks._shared.finish_reasons import ReportedFailure, reported_failure
from agenthub.frameworks.pydantic_ai._run import Run


def failure_in(response: ModelResponse) -> ReportedFailure | None:
    reason = (response.provider_details or {}).get("finish_reason")
    # Groq's invalid tool calls also have the reason "error". The agent asks the model to correct those calls.
    is_error = response.finish_reason == "error" and not response.tool_calls
    return reported_failure(reason) or (ReportedFailure(reason or "error") if is_error else None)


def check_finish_reason(response: ModelResponse, *, allows_text: bool) -> None:
    """Leaves an invalid response without usable output to the agent's own retries."""
    failure = failure_in(response)
    if failure and (failure.is_outage or response.tool_calls or (allows_text and response.text)):
        kind = ModelUnavailableError if failure.is_outage else ModelAPIError
        raise kind(response.model_name or "", failure.message)


def check_empty_output(run: Run, last: ModelMessage) -> None:
    """An agent with an optional output would take an empty response for the result None."""
    failure = isinstance(last, ModelResponse) and failure_in(last)
    # An earlier run may have accepted the response, and the task has continued with that result.
    if failure and (not is_catching_up(run.job) or run.has_record("model")):
        raise ModelRetry(failure.message)
