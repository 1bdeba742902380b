"""Compares what the function of a step has returned with what the step returns."""

import dataclasses
import reprlib
from collections.abc import Iterator
from typing import Any, NamedTuple

from agenthub._payloads.models import fields_of
from agenthub._payloads.paths import segment
from agenthub._payloads.values import well_formed


class ResultChange(NamedTuple):
    text: str
    is_loss: bool
    """Whether an object has kept its class or a base class, but not its content. Other changes are documented conversions."""


def result_changes(
    returned: Any, stored: Any, path: str = "result", owners: tuple[int, ...] = ()
) -> Iterator[ResultChange]:
    """`owners` has the ids of the models and data classes around the value."""
    if returned is stored or id(returned) in owners:
        return
    if attributes_of(stored) and isinstance(returned, type(stored)):
        kept = attributes_of(stored)
        for name, value in attributes_of(returned).items():
            is_expected = not getattr(fields_of(returned).get(name), "exclude", False)
            if value is not None and kept.get(name) is None:
                yield ResultChange(f"{path}.{name} is lost", is_expected)
                continue
            for text, is_loss in result_changes(value, kept.get(name), f"{path}.{name}", (*owners, id(returned))):
                is_private = name in getattr(returned, "__private_attributes__", ())
                yield ResultChange(text, is_private or (is_loss and is_expected))
    elif type(returned) is not type(stored):
        yield ResultChange(f"{path} changes from {type(returned).__name__} to {type(stored).__name__}", False)
    elif isinstance(returned, (list, tuple, dict)) and len(returned) == len(stored):
        for key in returned if isinstance(returned, dict) else range(len(returned)):
            if isinstance(returned, dict) and key not in stored:
                yield ResultChange(f"the key {key!r} of {path} changes", False)
            else:
                step = segment(key) if isinstance(key, str) else f"[{key!r}]"
                yield from result_changes(returned[key], stored[key], path + step, owners)
    elif returned.__class__.__eq__ is not object.__eq__ and (returned == stored) is False:
        is_loss = bool(owners) and well_formed(returned) is returned
        yield ResultChange(f"{path} changes from {reprlib.repr(returned)} to {reprlib.repr(stored)}", is_loss)


def attributes_of(value: Any) -> dict[str, Any]:
    """What a model or a data class declares, with private attributes and loaded relationships."""
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    if not (fields := fields_of(value)):
        return {}
    related = {name: vars(value).get(name) or None for name in getattr(value, "__sqlmodel_relationships__", ())}
    return {name: vars(value).get(name) for name in fields} | related | (value.__pydantic_private__ or {})
