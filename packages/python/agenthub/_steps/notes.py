"""Adds what only the adapters need to the record of a step, so that it costs no further step."""

import json
from typing import Any

from agenthub._steps.codecs import UNTYPED
from agenthub._steps.journal import RecordedStep
from agenthub._tasks.content import Content
from agenthub.v1 import task_pb2

NOTE = "$agenthub"

Note = dict[str, Any]


def with_note(value: object, note: Note) -> object:
    """An object keeps its members. Without a note, a value is stored unchanged."""
    if isinstance(value, dict) and NOTE not in value:
        return value | {NOTE: note} if note else value
    return {NOTE: note, "value": value, f"{NOTE}.wraps": True} if note or isinstance(value, dict) else value


def without_note(stored: Any) -> tuple[Any, Note]:
    if not isinstance(stored, dict) or NOTE not in stored:
        return stored, {}
    note = stored.pop(NOTE)
    return stored["value"] if f"{NOTE}.wraps" in stored else stored, note


def plain_result(result: Content | None) -> Content | None:
    """The result as it would be stored without a note."""
    if result is None or result.kind != "json" or NOTE.encode() not in result.payload:
        return result
    content = UNTYPED.encode(without_note(json.loads(result.payload))[0])
    return None if content is None else Content(content)


def note_of(step: RecordedStep) -> Note:
    if step.error:
        text = step.error.fields
    else:
        text = task_pb2.Content.FromString(step.result).json if NOTE.encode() in step.result else ""
    return without_note(json.loads(text))[1] if NOTE in text else {}
