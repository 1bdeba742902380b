"""Walks a value in parallel with its JSON form."""

import contextlib
import dataclasses
from collections.abc import Iterator
from typing import Any

from agenthub._payloads.models import fields_of, input_key
from agenthub._payloads.paths import Unencodable
from agenthub._payloads.values import key_to_json

SCALARS = frozenset({str, int, float, bool, type(None)})


def unwrapped(value: Any) -> Any:
    return unwrapped(value.root) if getattr(value, "__pydantic_root_model__", False) else value


def field_names(value: Any) -> list[str]:
    """Empty unless the value is a model or a data class."""
    is_data_class = dataclasses.is_dataclass(value) and not isinstance(value, type)
    return [field.name for field in dataclasses.fields(value)] if is_data_class else list(fields_of(value))


def has_instances(value: object) -> bool:
    """Whether the value is, or has, anything but JSON data."""
    if isinstance(value, (dict, list, tuple)):
        parts = value.values() if isinstance(value, dict) else value
        return not set(map(type, parts)) <= SCALARS and any(map(has_instances, parts))
    return type(value) not in SCALARS


def members_of(value: Any, data: Any) -> Iterator[tuple[Any, Any, Any]]:
    """For each part of the value that `data` has: its key or index there, its name in the value, and the part."""
    value = unwrapped(value)
    if isinstance(data, list) and isinstance(value, (list, tuple)) and len(value) == len(data):
        yield from ((index, index, part) for index, part in enumerate(value))
    elif isinstance(data, dict) and isinstance(value, dict):
        for name, part in value.items():
            with contextlib.suppress(Unencodable):
                if (key := name if isinstance(name, str) else key_to_json(name)) in data:
                    yield key, name, part
    elif isinstance(data, dict):
        fields = fields_of(value)
        for name in field_names(value):
            field = fields.get(name)
            has_alias = field and (field.validation_alias or field.serialization_alias)
            keys = (input_key(value, name), field.serialization_alias, name) if field and has_alias else (name,)
            if found := next((each for each in keys if each in data), None):
                yield found, name, getattr(value, name, None)
