"""Converts the results of steps from and to JSON. Reading imports nothing."""

import base64
import contextlib
import dataclasses
import json
import math
import uuid
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from langchain.agents.middleware import ModelResponse
from langchain_core.documents import Document
from langchain_core.messages import BaseMessage, messages_from_dict
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer
from langgraph.types import Command, Overwrite
from pydantic import BaseModel, TypeAdapter

from agenthub._payloads.expired_rows import empty_rows
from agenthub._payloads.tables import restore_rows
from agenthub._payloads.values import encode
from agenthub._steps.classes import class_id
from agenthub._workers.current import current_job
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks._shared.values import Dumper, Loader, dump_value

TAG = "$"
# Data classes whose fields may contain messages.
CONTAINERS = {kind.__name__: kind for kind in (ModelResponse, Command, Overwrite)}


class ListingLoader(Loader):
    """Lists the objects that it has created."""

    def __init__(self) -> None:
        super().__init__()
        self.created: list[object] = []

    def instance(self, kind: Any, path: str) -> Any:
        self.created.append(created := super().instance(kind, path))
        return created


class Results:
    """`types` are the user's classes. `history` has the agent's messages when the step begins."""

    def __init__(self, types: Iterable[type], history: Sequence[BaseMessage]) -> None:
        self._types = {kind.__qualname__: kind for kind in types}
        self._serializer = JsonPlusSerializer(allowed_msgpack_modules=list(self._types.values()))
        self._ids = [message.id for message in history]
        self._loader = ListingLoader()
        self.loaded_objects = self._loader.created
        self._loader.classes = {class_id(kind): kind for kind in self._types.values()}
        self._dump_exactly: Callable[[Any], Any] = dump_value
        self._history = list(history)
        self._positions: dict[int, int] = {}

    def refer_to(self, history: Sequence[BaseMessage]) -> None:
        """Stores only the positions of these messages, because a hook may return the whole history in each turn."""
        self._positions = {id(message): position for position, message in enumerate(history)}

    def dump(self, value: Any) -> Any:
        """Raises TypeError for a value that LangGraph can't store either."""
        if value is None or type(value) in (bool, int, str) or (type(value) is float and math.isfinite(value)):
            return value
        if type(value) is list:
            return [self.dump(item) for item in value]
        if type(value) is dict and all(type(key) is str and key != TAG for key in value):
            return {key: self.dump(item) for key, item in value.items()}
        if type(value) is tuple:
            return {TAG: "tuple", "value": self.dump(list(value))}
        if isinstance(value, BaseMessage):
            return self._dump_message(value)
        if type(value) is ModelResponse:
            return self._dump_response(value)
        if type(value) in CONTAINERS.values():
            return {TAG: type(value).__name__, "value": self.dump(fields_of(value))}
        with contextlib.suppress(TypeError):
            exact = {TAG: "exact", "exact": self._dump_exactly(value)}
            self._loader.classes[class_id(type(value))] = type(value)
            return exact
        stored = self._serialized(value)
        if stored[TAG] == "object" and repr(validated(type(value), stored["value"])) != repr(value):
            problem = f"a {type(value).__name__} can be stored only as JSON, which changes it"
            raise refuse(current_job(), f"{problem}: return data without clients and excluded fields")
        return stored

    def _serialized(self, value: Any) -> dict[str, Any]:
        """The form of values that only their own serializer or that of LangGraph can store."""
        if type(value) is not Document and (isinstance(value, BaseModel) or dataclasses.is_dataclass(value)):
            with empty_rows():
                fields = json.loads(encode(value, "value")[0])
            return {TAG: "object", "class": type(value).__qualname__, "value": fields}
        kind, data = self._serializer.dumps_typed([value])
        return {TAG: kind, "value": base64.b64encode(data).decode()}

    def load(self, stored: Any) -> Any:
        """Raises LookupError for an unknown class."""
        match stored:
            case list():
                return [self.load(item) for item in stored]
            case {"$": _, "exact": value}:
                return self._loader.load(value)
            case {"$": "plain", "value": value}:
                return self.load(value)
            case {"$": "history", "position": position}:
                return self._history[position]
            case {"$": "tuple", "value": items}:
                return tuple(self.load(items))
            case {"$": "message", "value": fields}:
                fields = self.load(fields)
                if (position := stored.get("position")) is not None and position < len(self._ids):
                    fields["id"] = self._ids[position]
                return messages_from_dict([{"type": fields["type"], "data": fields}])[0]
            case {"$": "object", "class": name, "value": fields}:
                if name not in self._types:
                    raise LookupError(f"the class {name} is unknown")
                return validated(self._types[name], fields)
            case {"$": "msgpack", "value": data}:
                return self._serializer.loads_typed(("msgpack", base64.b64decode(data)))[0]
            case {"$": name, "value": fields}:
                return CONTAINERS[name](**self.load(fields))
            case dict():
                return {key: self.load(item) for key, item in stored.items()}
        return stored

    def _dump_response(self, response: ModelResponse[Any]) -> dict[str, Any]:
        """The excluded fields of a structured response are no secrets, because the model's message has them too."""
        self._dump_exactly = Dumper().dump
        try:
            return {TAG: ModelResponse.__name__, "value": self.dump(fields_of(response))}
        finally:
            self._dump_exactly = dump_value

    def _dump_message(self, message: BaseMessage) -> dict[str, Any]:
        if id(message) in self._positions:
            return {TAG: "history", "position": self._positions[id(message)]}
        fields = dict(message)
        # Without an id, the message would get another one in each run.
        fields["id"] = message.id or str(uuid.uuid4())
        if hasattr(message, "artifact"):
            fields["artifact"] = message.artifact
        # The input's messages do get other ids in each run, so an edit or a removal finds its message by position.
        position = {"position": self._ids.index(message.id)} if message.id and message.id in self._ids else {}
        return {TAG: "message", **position, "value": self.dump(fields)}


def validated(kind: type, fields: object) -> object:
    return restore_rows(TypeAdapter[object](kind).validate_json(json.dumps(fields), strict=False))


def fields_of(instance: Any) -> dict[str, Any]:
    return {field.name: getattr(instance, field.name) for field in dataclasses.fields(instance) if field.init}
