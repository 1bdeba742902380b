"""The stored form of a model's stream."""

from collections.abc import Iterator
from typing import Any

import openai
from openai.types.responses import Response, ResponseStreamEvent

Json = dict[str, Any]

# The member of a stored response that has the adapter's own fields.
EXTRAS = "agenthub"
# These fields of a response only repeat the request.
OMITTED: Json = {"instructions": None, "tools": []}


class Envelope(openai.BaseModel):
    event: ResponseStreamEvent


def json_of(model: Any) -> Json:
    fields: Json = model.to_dict(mode="json", warnings=False)
    return fields | OMITTED if isinstance(model, Response) else fields


def event_of(fields: Json) -> Any:
    """Like the OpenAI client, this does not validate, because compatible providers omit fields."""
    return Envelope.construct(event=fields).event


def append_event(stored: list[Json], event: ResponseStreamEvent) -> None:
    """Consecutive deltas share one entry, so that a token takes a few bytes."""
    fields = json_of(event)
    fields.pop("obfuscation", None)
    if "response" in fields:
        fields["response"] |= OMITTED
    if "delta" not in fields:
        stored.append(fields)
        return
    delta, last = fields.pop("delta"), stored[-1] if stored else {}
    varying = dict.fromkeys(("deltas", "sequence_number"))
    if "deltas" in last and last | varying == fields | varying:
        last["deltas"].append(delta)
    else:
        stored.append(fields | {"deltas": [delta]})


def stored_events(stored: list[Json]) -> Iterator[ResponseStreamEvent]:
    for entry in stored:
        event = event_of({name: value for name, value in entry.items() if name != "deltas"})
        if "deltas" not in entry:
            yield event
        for number, delta in enumerate(entry.get("deltas", ()), entry.get("sequence_number") or 0):
            yield event.model_copy(update={"delta": delta, "sequence_number": number})


def derived_events(response: Json) -> list[Json]:
    """The events before the end of a response whose stream is not stored, with each text in one delta."""
    events: list[Json] = []

    def add(name: str, **fields: object) -> None:
        events.append({"type": f"response.{name}", "sequence_number": len(events) + 1, **fields})

    add("created", response=response | {"output": []})
    for index, item in enumerate(response["output"]):
        is_message, place = item["type"] == "message", {"item_id": item.get("id"), "output_index": index}
        add("output_item.added", item=item | {"content": []} if is_message else item, output_index=index)
        for position, part in enumerate(item["content"] if is_message else ()):
            if part["type"] == "output_text":
                add("output_text.delta", delta=part["text"], logprobs=[], content_index=position, **place)
        add("output_item.done", item=item, output_index=index)
    return events
