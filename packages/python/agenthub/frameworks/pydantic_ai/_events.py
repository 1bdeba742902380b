"""Stores the events of a stream. Pydantic AI would give the program each part of a recorded response as one event."""

from contextvars import ContextVar
from typing import Any

from pydantic_ai import ModelResponse
from pydantic_ai.durable_exec import JSON_CODEC
from pydantic_ai.messages import ModelResponseStreamEvent, PartDeltaEvent, TextPartDelta
from pydantic_ai.models import CompletedStreamedResponse, ModelRequestParameters

Events = list[ModelResponseStreamEvent]

streamed_events: ContextVar[Events | None] = ContextVar("agenthub.pydantic_ai.streamed_events", default=None)
"""Collects the events of the running step, if the program has asked for a stream."""


async def dump_events(events: Events, response: ModelResponse, parameters: ModelRequestParameters) -> list[Any]:
    """Returns nothing unless the events add up to the response, because Pydantic AI builds its parts from them."""
    try:
        stored = list(map(dump_event, events))
        loaded = JSON_CODEC.load(Events, expanded(stored))
        stream = CompletedStreamedResponse(response, model_request_parameters=parameters, replay_events=loaded)
        async for _ in stream:
            pass
    except Exception:  # noqa: BLE001 - the paid response must be stored, with or without its events.
        return []
    return stored if stream.get() == response else []


def dump_event(event: ModelResponseStreamEvent) -> object:
    """Most events are one token of text, so these have a short form."""
    match event:
        case PartDeltaEvent(delta=TextPartDelta(content_delta=text)) if event.delta == TextPartDelta(text):
            return [event.index, text]
    return JSON_CODEC.dump(Events, [event])[0]


def expanded(stored: list[Any]) -> list[object]:
    return [
        PartDeltaEvent(index=each[0], delta=TextPartDelta(each[1])) if type(each) is list else each for each in stored
    ]
