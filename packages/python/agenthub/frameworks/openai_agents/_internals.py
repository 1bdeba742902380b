"""What the SDK offers only under private names. None of these names is imported, and each may be missing."""

from collections.abc import AsyncIterator
from typing import Any

import agents
from openai.types.responses import Response

from agenthub.frameworks._shared import note_chunk
from agenthub.frameworks.openai_agents._proxies import Proxy

RESPONSE_DETAILS = {"request_id": "_request_id", "raw_usage": "_agents_sdk_raw_usage"}
TURN_DETAILS = "end_turn", "checkpoint_reason"


def target_of(handoff: agents.Handoff[Any, Any]) -> Any:
    """The agent that was given to `handoff()`, or None."""
    reference = getattr(handoff, "_agent_ref", None)
    return reference() if reference else None


def details_of(completed: Any) -> dict[str, Any]:
    """The fields of a `ModelResponse` that the SDK attaches to the last event of a stream."""
    control = getattr(completed, "_agents_control", None)
    details = {name: getattr(completed.response, private, None) for name, private in RESPONSE_DETAILS.items()}
    return details | {name: getattr(control, name, None) for name in TURN_DETAILS}


def with_details(completed: Any, details: dict[str, Any]) -> Any:
    for name in RESPONSE_DETAILS.keys() & details:
        object.__setattr__(completed.response, RESPONSE_DETAILS[name], details[name])
    decision = {name: details[name] for name in TURN_DETAILS if name in details}
    return agents.Model.with_turn_decision(completed, **decision) if decision else completed


def checked_stream(model: Any, request: dict[str, Any]) -> Any:
    """The SDK takes a cut Chat Completions stream for a whole answer, unless the server is OpenAI's own."""
    fetch = getattr(model, "_fetch_response", None)
    method = getattr(model.stream_response, "__func__", None)
    if not fetch or not method or isinstance(model, agents.OpenAIResponsesModel):
        return model.stream_response(**request)

    async def fetch_checked(*args: object, **kwargs: object) -> object:
        match fetched := await fetch(*args, **kwargs):
            case (Response() as response, chunks):
                return response, CheckedChunks(chunks)
        return fetched

    return method(Proxy(model, _fetch_response=fetch_checked), **request)


class CheckedChunks(Proxy):
    async def __aiter__(self) -> AsyncIterator[Any]:
        has_ended = False
        async for chunk in self.wrapped:
            note_chunk()
            # The usage follows the answer, also on servers that omit the reason.
            is_usage = not chunk.choices and getattr(chunk, "usage", None) is not None
            has_ended |= is_usage or any(choice.finish_reason for choice in chunk.choices or ())
            yield chunk
        if not has_ended:
            raise agents.ModelBehaviorError(
                "the model's stream has ended without a finish reason: "
                "if the server never sends one, pass `requires_finish_reason=False` to the runner"
            ) from ConnectionError()
