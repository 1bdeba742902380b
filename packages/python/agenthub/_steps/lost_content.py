"""Finds what the result of a step loses by being stored. Pure."""

import dataclasses
import sys
from collections.abc import Iterator, Mapping
from typing import Any

from agenthub._payloads.models import fields_of


def is_equal(first: object, second: object) -> bool:
    try:
        return bool(first == second)
    except Exception:  # noqa: BLE001 - arrays have no truth value, and `__eq__` may be the program's.
        return False


def conversions(returned: Any, stored: Any, path: str) -> Iterator[str]:
    """The keys and values that plain JSON makes unequal to the returned ones. A tuple may become a list."""
    if isinstance(returned, str) or is_equal(returned, stored):
        return
    if isinstance(returned, (list, tuple)):
        for index, pair in enumerate(zip(returned, stored, strict=True)):
            yield from conversions(*pair, f"{path}[{index}]")
    elif isinstance(returned, Mapping) and isinstance(stored, dict):
        for (key, value), kept in zip(returned.items(), stored.values(), strict=False):
            if not isinstance(key, str):
                yield f"the key {key!r} of {path} would become a str"
            yield from conversions(value, kept, f"{path}[{key!r}]")
    else:
        yield f"{path} would change from {type(returned).__name__} to {type(stored).__name__}"


def lost_paths(returned: Any, stored: Any, path: str) -> Iterator[str]:
    """The private attributes, relationships and fields of subclasses that `stored` lacks. It has no cycles, so the walk ends."""
    if isinstance(returned, (list, tuple)) and isinstance(stored, (list, tuple)):
        for index, pair in enumerate(zip(returned, stored, strict=False)):
            yield from lost_paths(*pair, f"{path}[{index}]")
    elif isinstance(returned, dict) and isinstance(stored, dict):
        for key in filter(stored.__contains__, returned):
            yield from lost_paths(returned[key], stored[key], f"{path}[{key!r}]")
    elif (fields_of(stored) or dataclasses.is_dataclass(stored)) and isinstance(returned, type(stored)):
        kept = public_fields(stored)
        for name, value in public_fields(returned).items():
            if name in kept:
                yield from lost_paths(value, kept[name], f"{path}.{name}")
            elif value is not None and not getattr(fields_of(returned).get(name), "exclude", False):
                yield f"{path}.{name}"
        for name in getattr(returned, "__sqlmodel_relationships__", ()):
            # A saved row raises when the relationship is read, but a new row has an empty one.
            if vars(returned).get(name) and sys.modules["sqlalchemy"].inspect(stored).transient:
                yield f"{path}.{name}"
        for name, value in (getattr(returned, "__pydantic_private__", None) or {}).items():
            default = getattr(stored, name, None)
            # A default factory may make another lock or client for each instance.
            is_comparable = type(value) is not type(default) or any(
                "__eq__" in vars(each) for each in type(value).__mro__[:-1]
            )
            if value is not None and is_comparable and not is_equal(value, default):
                yield f"{path}.{name}"


def public_fields(value: Any) -> dict[str, Any]:
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    return {name: vars(value).get(name) for name in fields_of(value)} | (
        getattr(value, "__pydantic_extra__", None) or {}
    )
