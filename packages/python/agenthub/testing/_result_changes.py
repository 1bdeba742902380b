"""Compares what the function of a step has returned with what the step returns."""

import dataclasses
import reprlib
from collections.abc import Iterator
from typing import Any

from agenthub._payloads.models import fields_of
from agenthub._payloads.paths import segment
from agenthub._steps.lost_content import public_fields


def result_changes(returned: Any, stored: Any, path: str = "result", owners: tuple[int, ...] = ()) -> Iterator[str]:
    """`owners` has the ids of the models and data classes around the value."""
    if returned is stored or id(returned) in owners:
        return
    if (kept := attributes_of(stored)) and isinstance(returned, type(stored)):
        for name, value in attributes_of(returned).items():
            if value is not None and kept.get(name) is None:
                yield f"{path}.{name} is lost"
            else:
                yield from result_changes(value, kept.get(name), f"{path}.{name}", (*owners, id(returned)))
    elif type(returned) is not type(stored):
        yield f"{path} changes from {type(returned).__name__} to {type(stored).__name__}"
    elif isinstance(returned, (list, tuple, dict)) and len(returned) == len(stored):
        for key in returned if isinstance(returned, dict) else range(len(returned)):
            if isinstance(returned, dict) and key not in stored:
                yield f"the key {key!r} of {path} changes"
            else:
                step = segment(key) if isinstance(key, str) else f"[{key!r}]"
                yield from result_changes(returned[key], stored[key], path + step, owners)
    elif returned.__class__.__eq__ is not object.__eq__ and (returned == stored) is False:
        yield f"{path} changes from {reprlib.repr(returned)} to {reprlib.repr(stored)}"


def attributes_of(value: Any) -> dict[str, Any]:
    """What a model or a data class declares, with loaded relationships."""
    if not (fields_of(value) or dataclasses.is_dataclass(value)):
        return {}
    related = {name: vars(value).get(name) or None for name in getattr(value, "__sqlmodel_relationships__", ())}
    return public_fields(value) | related
