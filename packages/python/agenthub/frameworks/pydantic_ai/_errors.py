"""Gives Pydantic AI the exception of a step's function instead of a `StepError`, also in later runs.

Fallback models and error hooks decide by the class and the attributes of an exception. So the last line of the recorded
message describes both as JSON.
"""

import contextlib
import json
from collections.abc import Awaitable, Callable
from typing import Any

from pydantic_ai import ModelHTTPError
from pydantic_ai.durable_exec import is_non_retryable

from agenthub._steps.stand_ins import subclasses
from agenthub._tasks.failures import classify, is_cancellation, is_suspension
from agenthub._tasks.step_errors import StepError
from agenthub._workers.current import current_job
from agenthub._workers.steps.outcomes import message_of, shortened
from agenthub.frameworks._steps import record

# The whole message has at most 8 KiB, and the body of an HTTP error may be a web page.
TEXT_BYTES = 1000
VALUE_BYTES = 400
# The only header that Pydantic AI reads later. Others may be cookies.
RETRY_HEADER = "x-should-retry"


async def step_with_original_errors(
    name: str, key: str, body: Callable[[], Awaitable[object]], *, calls_model: bool = False
) -> Any:
    """Like `Job.step`. Raises `StepError` only for a recorded exception that can't be rebuilt."""

    async def recording_body() -> object:
        try:
            return await body()
        except Exception as error:
            verdict = classify(error)
            if verdict.retry_later_ms or is_cancellation(error) or is_suspension(error):
                raise
            is_permanent = verdict.permanent or is_non_retryable(error)
            raise StepError(name, type(error).__name__, recorded_message(error), is_permanent) from error

    try:
        return await record(current_job(), name, recording_body, key, calls_model=calls_model)
    except StepError as error:
        failure = error
    # Only in the run that has recorded the failure. A timeout of the last try has no original.
    original = failure.__cause__.__cause__ if isinstance(failure.__cause__, StepError) else None
    if (raised := original or rebuilt(failure.message)) is None:
        raise failure
    # As the cause, the failure makes the next attempt run the step again. The exception already has its message.
    failure.type = failure.message = ""
    failure.__cause__, failure.__suppress_context__ = raised.__cause__, True
    raise raised from failure


def recorded_message(error: Exception) -> str:
    text = shortened(message_of(error), TEXT_BYTES)
    try:
        return f"{text}\n{json.dumps(described(error), ensure_ascii=False)}"
    except (RecursionError, TypeError, ValueError):
        return text


def described(error: BaseException) -> dict[str, object]:
    """Raises TypeError or ValueError if an argument or a public attribute is not JSON."""
    attributes = {name: value for name, value in vars(error).items() if not name.startswith("_")}
    if isinstance(error, ModelHTTPError) and error.headers:
        attributes["headers"] = {name: value for name, value in error.headers.items() if name == RETRY_HEADER}
    description: dict[str, object] = {"class": class_id(type(error))}
    if isinstance(error, BaseExceptionGroup):
        return description | {"args": [bounded(error.message)], "members": list(map(described, error.exceptions))}
    values = {name: bounded(value) for name, value in attributes.items()}
    return description | {"args": list(map(bounded, error.args)), "attributes": values}


def bounded(value: object) -> object:
    if isinstance(value, str):
        return shortened(value, VALUE_BYTES)
    return value if len(json.dumps(value)) <= VALUE_BYTES else None


def rebuilt(message: str) -> Exception | None:
    with contextlib.suppress(LookupError, TypeError, ValueError):
        return exception_of(json.loads(message.rpartition("\n")[2]))
    return None


def exception_of(description: Any) -> Exception:
    """Imports nothing, and calls no `__init__`, whose parameters are unknown."""
    kind = {class_id(each): each for each in subclasses(Exception)}[description["class"]]
    arguments = description["args"]
    if "members" in description:
        arguments.append(list(map(exception_of, description["members"])))
    error = kind.__new__(kind, *arguments)
    error.args = tuple(arguments)
    vars(error).update(description.get("attributes", {}))
    return error


def class_id(kind: type) -> str:
    """Pydantic AI's HTTP errors have the name of one of their bases, so the id counts such bases."""
    namesakes = sum(base.__qualname__ == kind.__qualname__ for base in kind.__mro__[1:])
    return f"{kind.__module__}.{kind.__qualname__}{'+' * namesakes}"
