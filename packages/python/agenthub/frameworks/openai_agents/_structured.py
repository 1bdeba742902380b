"""Keeps a structured output equal in all runs, although its validators and defaults may read the time or make ids."""

import contextlib
from collections.abc import Iterator
from typing import Any

from agents import AgentOutputSchema, AgentOutputSchemaBase, ModelBehaviorError

from agenthub._base.digests import digest
from agenthub.frameworks._shared.changes import note_invalid_response
from agenthub.frameworks._shared.refusals import run_of
from agenthub.frameworks._shared.values import TAG, dump_value, load_value
from agenthub.frameworks.openai_agents._decisions import loaded
from agenthub.frameworks.openai_agents._events import Json
from agenthub.frameworks.openai_agents._proxies import Proxy
from agenthub.frameworks.openai_agents._recording import Recording


class RecordedSchema(Proxy):
    """The SDK's call of `validate_json` is not async, so the model's step parses the response in advance."""

    fields: str
    """A hash of the names of the fields. The rest of a schema may come from outside data, such as a list of choices."""
    _recording: Recording
    _live: list[Any]
    _stored: Json
    _text: str | None

    def __init__(self, recording: Recording, kind: Any) -> None:
        schema = kind if isinstance(kind, AgentOutputSchemaBase) else AgentOutputSchema(kind)
        fields = "" if schema.is_plain_text() else digest(*sorted(field_names(schema.json_schema())))[:8]
        super().__init__(schema, fields=fields, _recording=recording, _live=[], _stored={}, _text=None)

    def parse(self, response: Json) -> Json | None:
        """What the step stores."""
        self._live = []
        if self.wrapped.is_plain_text() or not (text := final_text(response)):
            return None
        try:
            self._live = [self.wrapped.validate_json(text)]
        except Exception as error:  # noqa: BLE001 - `validate_json` raises it.
            self._live = [error]
            return {"invalid": error.message} if isinstance(error, ModelBehaviorError) else None
        with contextlib.suppress(TypeError):
            return {"value": dump_value(self._live[0]), "fields": self.fields}
        return None

    def expect(self, response: Json, stored: Json) -> None:
        self._text, self._stored = final_text(response), stored

    def validate_json(self, json_str: str) -> Any:
        if json_str != self._text:
            return self.wrapped.validate_json(json_str)
        stored = self._stored
        if self._live:
            if isinstance(outcome := self._live.pop(), Exception):
                raise outcome
            return outcome
        if "invalid" in stored:
            self._recording.run.accept_schema()
            raise ModelBehaviorError(stored["invalid"])
        if not stored or stored.get("fields", self.fields) != self.fields:
            return self._validate_again(json_str)
        # An equal new value is preferred, because its class may have been created in this run.
        with contextlib.suppress(Exception):
            if dump_value(value := self.wrapped.validate_json(json_str)) == stored["value"]:
                return value
        return loaded(self._recording.job, "model", stored["value"])

    def _validate_again(self, text: str) -> Any:
        """For a response that an earlier run has accepted, if no value of the current type is recorded."""
        job, stored = self._recording.job, self._stored
        try:
            value = self.wrapped.validate_json(text)
        except ModelBehaviorError:
            if stored and not run_of(job).changes.holds():
                # Another response might contradict what the task has done with the recorded value.
                note_invalid_response(job, "model")
                return loaded(job, "model", stored["value"])
            self._recording.run.check_rejection(is_new=True)
            raise
        with contextlib.suppress(LookupError, TypeError, ValueError):
            return load_value(with_recorded(dump_value(value), stored["value"])) if stored else value
        return value


def field_names(schema: object) -> Iterator[str]:
    if isinstance(schema, dict):
        yield from names if isinstance(names := schema.get("properties"), dict) else ()
    for part in schema.values() if isinstance(schema, dict) else schema if isinstance(schema, list) else ():
        yield from field_names(part)


def with_recorded(new: Any, old: Any) -> Any:
    """The classes and fields of the new value, with the contents of the old one, such as a generated id."""
    if isinstance(new, dict) and isinstance(old, dict):
        return new | {name: with_recorded(new[name], old[name]) for name in (new.keys() & old.keys()) - {TAG}}
    if isinstance(new, list) and isinstance(old, list) and len(new) == len(old):
        return list(map(with_recorded, new, old))
    return old if type(new) is type(old) else new


def final_text(response: Json) -> str | None:
    messages = [each for each in response["output"] if each["type"] == "message"]
    if not messages or any(each["type"] == "function_call" for each in response["output"]):
        return None
    return "".join(part.get("text") or "" for part in messages[-1]["content"])
