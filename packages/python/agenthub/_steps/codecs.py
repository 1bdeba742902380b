"""Converts the results of steps and the answers to questions from and to `Content`, with or without a type."""

import contextlib
import functools
import json
import re
import sys
from collections import Counter
from collections.abc import Mapping
from typing import Any, Literal, get_args, get_origin

from agenthub._payloads.schemas import Schema, describe_problems, is_type, model_of, schema_text
from agenthub._payloads.tables import detach_rows, is_row, load_rows, media_type_of, restore_rows, validate_rows
from agenthub._payloads.values import encode, well_formed
from agenthub._steps.lost_content import is_equal, lost_paths
from agenthub._steps.mistakes import CONVERTED, LOST
from agenthub._steps.schema_errors import schema_errors
from agenthub._tasks.content import encode_content
from agenthub.v1 import task_pb2

# The types that need no Pydantic, with their names in JSON Schema.
JSON_TYPES: dict[object, str] = {
    bool: "boolean",
    int: "integer",
    float: "number",
    str: "string",
    list: "array",
    dict: "object",
    type(None): "null",
}
# Pydantic accepts more than these keywords say, such as a date for a `datetime`, or equal items for a `set`.
INEXACT_KEYWORD = re.compile(r'"(pattern|patternProperties|format|minLength|maxLength|uniqueItems|oneOf)":')


class Codec:
    """The codec of a value without a type, which is read as text, parsed JSON or bytes.

    `encode` and `decode` raise TypeError or ValueError, with a message that says what is wrong with the value.
    """

    model: Any = None
    """The Pydantic model that validates, if any."""

    def __init__(self, schema: Mapping[str, Any] | None = None) -> None:
        self._schema = schema

    def schema(self) -> str:
        """The JSON Schema as text, or '' if there is none. Raises TypeError."""
        if self._schema is None:
            return ""
        text = encode(self._schema, "answer")[0].decode()
        if error := next(schema_errors(json.loads(text)), None):
            raise TypeError(f"answer is a wrong JSON Schema: {error}")
        return text

    def encode(self, value: object) -> task_pb2.Content | None:
        """None stands for no value."""
        if well_formed(value) is not value:
            return task_pb2.Content(json=json.dumps(value))
        return None if value is None else encode_content(value, "result")

    def decode(self, content: task_pb2.Content | None) -> Any:
        if content is None:
            return self._from_json("null")
        match content.WhichOneof("value"):
            case "json":
                return self._from_json(content.json)
            case "text":
                return self._from_text(content.text)
        return self._from_bytes(content.data)

    def decode_result(self, content: task_pb2.Content | None) -> Any:
        """Like `decode`, for what `encode` has made."""
        return self.decode(content)

    def without_broker(self) -> "Codec":
        """For an answer that the broker has not checked. Raises ValueError if only the broker knows the schema's rules."""
        if not self._schema:
            return self
        for kind, name in JSON_TYPES.items():
            if self._schema == {"type": name}:
                return BuiltinCodec(kind)
        raise ValueError("the question had no schema")

    def check_result(self, returned: object, content: task_pb2.Content, decoded: object) -> None:
        """Raises ValueError if storing changes a result in a way that its type does not show."""

    def _from_json(self, text: str) -> Any:
        return json.loads(text)

    def _from_text(self, text: str) -> Any:
        return text

    def _from_bytes(self, data: bytes) -> Any:
        return data


class TypedCodec(Codec):
    """People and models type JSON as text. So a text that the type refuses as a string is parsed."""

    def _from_text(self, text: str) -> Any:
        try:
            return self._from_json(json.dumps(text))
        except ValueError:
            with contextlib.suppress(ValueError):
                return self._from_json(text)
            raise


class BuiltinCodec(TypedCodec):
    """Checks one of `JSON_TYPES`, or a `Literal` of such values, without Pydantic."""

    def __init__(self, kind: Any) -> None:
        self._choices = get_args(kind)
        self._types = {type(choice) for choice in self._choices} or {kind}
        self._expected = " or ".join(map(repr, self._choices)) or f"a JSON {JSON_TYPES[kind]}"
        schema: dict[str, Any] = {"type": JSON_TYPES[next(iter(self._types))]} if len(self._types) == 1 else {}
        super().__init__(schema | {"enum": self._choices} if self._choices else schema)

    def _from_json(self, text: str) -> Any:
        value = json.loads(text)
        # JSON has only one kind of number.
        if type(value) is int and float in self._types:
            value = float(text)
        elif type(value) is float and int in self._types and value.is_integer():
            value = int(value)
        if type(value) not in self._types or (self._choices and value not in self._choices):
            raise ValueError(f"expected {self._expected}")
        return value

    def _from_bytes(self, data: bytes) -> Any:
        raise ValueError(f"expected {self._expected}, not bytes")


class BytesCodec(Codec):
    """Reads any content as its bytes."""

    def _from_json(self, text: str) -> Any:
        return text.encode()

    def _from_text(self, text: str) -> Any:
        return text.encode()


class ModelCodec(TypedCodec):
    """Validates with Pydantic, like a typed handler."""

    def __init__(self, kind: Schema) -> None:
        self._kind = kind
        try:
            self.model = model_of(kind)
        except ImportError:
            raise TypeError(f"the type {kind!r} needs Pydantic 2: install it") from None
        except (RuntimeError, TypeError) as error:
            raise TypeError(f"Pydantic can't validate the type {kind!r}") from error

    def schema(self) -> str:
        text = schema_text(self._kind, "answer")
        schema = json.loads(text)
        if INEXACT_KEYWORD.search(text) or any(schema_errors(schema)):
            return schema_text(schema | {"x-checked-by-worker": True}, "answer")
        return text

    def encode(self, value: object) -> task_pb2.Content | None:
        if value is None or isinstance(value, (str, bytes)):
            return super().encode(value)
        # For a row, `model_validate` would make a copy, and move the related rows to that copy.
        if not (is_row(value) and isinstance(value, self.model)):
            value = validated(self.model.model_validate, value)
        content = super().encode(load_rows(value))
        if content and (media_type := media_type_of(value)):
            content.content_type = media_type
        return content

    def decode(self, content: task_pb2.Content | None) -> Any:
        return validated(validate_rows, super().decode(content))

    def decode_result(self, content: task_pb2.Content | None) -> Any:
        value = validated(restore_rows, super().decode(content))
        return detach_rows(value, content.content_type) if content else value

    def check_result(self, returned: object, content: task_pb2.Content, decoded: object) -> None:
        # Rows are equal although their relationships differ.
        if is_equal(returned, decoded) and "sqlmodel" not in sys.modules:
            return
        if self.converts(content, decoded):
            raise ValueError(CONVERTED)
        if path := next(lost_paths(returned, decoded, "result"), None):
            raise ValueError(LOST.format(path=path))

    def converts(self, content: task_pb2.Content, decoded: object) -> bool:
        """Whether the type changes a result each time that it validates the result."""
        try:
            if not content.json or (once := self._json_of(decoded)) == content.json:
                return False
            # One validation may only normalize a value, such as a default. A conversion changes the value each time.
            twice = self._json_of(self.decode_result(task_pb2.Content(json=once)))
        except Exception:  # noqa: BLE001 - a validator of the type may raise anything.
            return False
        return unordered(json.loads(twice)) != unordered(json.loads(once))

    def _json_of(self, decoded: object) -> str:
        return encode(decoded if self.model is self._kind else self.model.model_construct(decoded))[0].decode()

    def _from_json(self, text: str) -> Any:
        if "\\ud" in text:
            # Pydantic refuses lone surrogates.
            text = well_formed(json.dumps(json.loads(text), ensure_ascii=False))
        return self._unwrapped(validated(self.model.model_validate_json, text))

    def _from_bytes(self, data: bytes) -> Any:
        return self._unwrapped(validated(self.model.model_validate, data))

    def _unwrapped(self, instance: Any) -> Any:
        return instance if self.model is self._kind else instance.root


UNTYPED = Codec()


def codec_of(kind: Any) -> Codec:
    """The codec for a type, or for a JSON Schema, which the broker enforces for answers. Raises TypeError for anything else."""
    if kind is None or kind is Any or kind is object:
        return UNTYPED
    if isinstance(kind, Mapping):
        return Codec(kind)
    if kind is bytes:
        return BytesCodec()
    if not is_type(kind):
        raise TypeError(f"expected a type, such as bool, list[str] or a Pydantic model, not {kind!r}")
    if get_origin(kind) is Literal and all(type(choice) in JSON_TYPES for choice in get_args(kind)):
        return BuiltinCodec(kind)
    if not is_hashable(kind):
        return ModelCodec(kind)
    return BuiltinCodec(kind) if kind in JSON_TYPES else cached_model_codec(kind)


@functools.lru_cache(maxsize=1024)
def cached_model_codec(kind: Any) -> ModelCodec:
    """Building a validator takes much longer than a step."""
    return ModelCodec(kind)


def unordered(value: object) -> object:
    """Parsed JSON in a form that ignores the order of lists, because a set has none."""
    if isinstance(value, dict):
        return frozenset((key, unordered(item)) for key, item in value.items())
    return frozenset(Counter(map(unordered, value)).items()) if isinstance(value, list) else value


def is_hashable(kind: object) -> bool:
    """`Annotated` is hashable only if its metadata is."""
    try:
        hash(kind)
    except TypeError:
        return False
    return True


def validated(validate: Any, value: object) -> Any:
    try:
        return validate(value)
    except ValueError as error:
        raise ValueError(describe_problems(error)) from None
