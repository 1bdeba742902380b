"""Encodes payloads, results and progress data. A value keeps its content, or is refused with its path."""

import dataclasses
import datetime
import inspect
import json
import math
import re
from collections.abc import AsyncIterable, Iterator, Mapping
from concurrent.futures import Future
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any, TypeVar
from uuid import UUID

from agenthub._payloads.expired_rows import load_expired_rows
from agenthub._payloads.models import dump_model, input_key
from agenthub._payloads.paths import Unencodable, descend
from agenthub._payloads.upload import Upload

T = TypeVar("T")

SURROGATE = re.compile("[\ud800-\udfff]")
# `to_json` has checked for cycles.
ENCODER = json.JSONEncoder(allow_nan=False, check_circular=False)
# The types that need neither a conversion nor a check.
PLAIN = frozenset({str, int, bool, type(None)})


def encode(content: object, name: str = "payload") -> tuple[bytes, str]:
    """The content in bytes, and its content type. Raises TypeError with a path that begins with `name`."""
    if content is None or isinstance(content, (bytes, bytearray, memoryview)):
        return bytes(content or b""), "application/json" if isinstance(content, EncodedJson) else ""
    try:
        if isinstance(content, str):
            return content.encode(), "text/plain"
        return ENCODER.encode(to_json(content, set())).encode(), "application/json"
    except Unencodable as error:
        raise TypeError(f"{name}{error.path} is not JSON-serializable: {error}") from error.__cause__
    except UnicodeEncodeError as error:
        raise TypeError(f"{name} is not valid Unicode: lone surrogate at index {error.start}") from None
    except (RecursionError, ValueError) as error:
        raise TypeError(f"{name} is not JSON-serializable: {error}") from None


def well_formed(value: T) -> T | str:
    """Replaces each lone surrogate of a text, such as half of an emoji, with U+FFFD. JSON can escape them instead."""
    if not isinstance(value, str) or value.isascii() or not SURROGATE.search(value):
        return value
    return value.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace")


class EncodedJson(bytes):
    """JSON text, which `encode` passes on with its content type."""

    headers: Mapping[str, str] = {}


def to_json(value: Any, parents: set[int]) -> Any:
    """Converts a value to what `json.dumps` takes. `parents` has the ids of the containers around it."""
    if type(value) not in (dict, list):
        if (
            isinstance(value, float)
            and not math.isfinite(value)
            or isinstance(value, Decimal)
            and not value.is_finite()
        ):
            raise Unencodable(f"{value} is not a finite number")
        if value is None or isinstance(value, (str, int, float)):
            return value
    if id(value) in parents:
        raise Unencodable("circular reference")
    parents.add(id(value))
    try:
        return compound_to_json(value, parents)
    finally:
        parents.remove(id(value))


def compound_to_json(value: Any, parents: set[int]) -> Any:
    if isinstance(value, (list, tuple)):
        if is_flat(value):
            return value
        return [descend(index, to_json, item, parents) for index, item in enumerate(value)]
    if isinstance(value, dict):
        return mapping_to_json(value, parents)
    return to_json(simplify(value), parents)


def is_flat(items: list[Any] | tuple[Any, ...]) -> bool:
    """Whether the items need no conversion. For embeddings and token ids, this is much faster than visiting each."""
    types = set(map(type, items))
    return types <= PLAIN or (types == {float} and all(map(math.isfinite, items)))


def mapping_to_json(mapping: dict[Any, Any], parents: set[int]) -> dict[str, Any]:
    converted = {}
    for key, item in mapping.items():
        name = key if isinstance(key, str) else key_to_json(key)
        if name in converted:
            raise Unencodable(f"two keys are both written as {name!r}")
        converted[name] = item if type(item) in PLAIN else descend(name, to_json, item, parents)
    return converted


def key_to_json(key: object) -> str:
    try:
        converted = to_json(key, set())
    except Unencodable as error:
        raise Unencodable(f"key {key!r}: {error}") from None
    if isinstance(converted, (list, tuple, dict)):
        raise Unencodable(f"key {key!r} is not a scalar")
    return converted if isinstance(converted, str) else json.dumps(converted)


def simplify(value: Any) -> Any:
    """One step from an object towards JSON."""
    if isinstance(value, type):
        raise Unencodable(f"{value.__name__} is a class, not an instance")
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, (datetime.date, datetime.time)):
        return value.isoformat()
    if isinstance(value, (UUID, Decimal, PurePath)):
        return str(value)
    if hasattr(value, "model_dump"):
        return dump_model(load_expired_rows(value))
    if dataclasses.is_dataclass(value):
        return {input_key(value, field.name): getattr(value, field.name) for field in dataclasses.fields(value)}
    if hasattr(value, "tolist"):
        return array_to_list(value)
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, Upload):
        raise Unencodable("an Upload can only be the whole payload of a task or result")
    problem = f"unsupported type {type(value).__name__}"
    raise Unencodable(f"{problem}; {advice}" if (advice := advice_for(value)) else problem)


def advice_for(value: object) -> str:
    """How to send the content of an object that only gives access to it, or ''."""
    if isinstance(value, Future) or inspect.isawaitable(value):
        return "await it in an async handler, or wait for a future with `result()`"
    if hasattr(value, "read"):
        return "wrap a file in `Upload`, or send what `read()` returns"
    if isinstance(value, (Iterator, AsyncIterable)):
        return "collect its items in a list, or yield them in a handler"
    if hasattr(type(value), "text") and hasattr(type(value), "json"):
        return "send its content, such as `text()` or `json()`"
    return ""


def array_to_list(array: Any) -> Any:
    # For NumPy's datetime64 and timedelta64, `tolist` may give integers without their unit.
    kind = getattr(getattr(array, "dtype", None), "kind", None)
    if kind == "m":
        raise Unencodable("unsupported type timedelta64")
    return (array.astype(str) if kind == "M" else array).tolist()
