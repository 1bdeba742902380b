"""Keeps a structured output equal in all runs, although its validators and defaults may read the time or make ids."""

import contextlib
from typing import Any

from agents import AgentOutputSchema, AgentOutputSchemaBase, ModelBehaviorError

from agenthub.frameworks._shared import dump_value
from agenthub.frameworks.openai_agents._decisions import loaded
from agenthub.frameworks.openai_agents._events import Json
from agenthub.frameworks.openai_agents._proxies import Proxy
from agenthub.frameworks.openai_agents._recording import Recording


class RecordedSchema(Proxy):
    """The SDK's call of `validate_json` is not async, so the model's step parses the response in advance."""

    _live: list[Any]
    _stored: Json
    _text: str | None

    def __init__(self, recording: Recording, kind: Any) -> None:
        schema = kind if isinstance(kind, AgentOutputSchemaBase) else AgentOutputSchema(kind)
        super().__init__(schema, _job=recording.job, _live=[], _stored={}, _text=None)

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
            return {"value": dump_value(self._live[0])}
        return None

    def expect(self, response: Json, stored: Json) -> None:
        self._text, self._stored = final_text(response), stored

    def validate_json(self, json_str: str) -> Any:
        stored, live = (self._stored, self._live) if json_str == self._text else ({}, [])
        if live:
            if isinstance(outcome := live.pop(), Exception):
                raise outcome
            return outcome
        if "invalid" in stored:
            raise ModelBehaviorError(stored["invalid"])
        if not stored:
            return self.wrapped.validate_json(json_str)
        # An equal new value is preferred, because its class may have been created in this run.
        with contextlib.suppress(Exception):
            if dump_value(value := self.wrapped.validate_json(json_str)) == stored["value"]:
                return value
        return loaded(self._job, "model", stored["value"])


def final_text(response: Json) -> str | None:
    messages = [each for each in response["output"] if each["type"] == "message"]
    if not messages or any(each["type"] == "function_call" for each in response["output"]):
        return None
    return "".join(part.get("text") or "" for part in messages[-1]["content"])
