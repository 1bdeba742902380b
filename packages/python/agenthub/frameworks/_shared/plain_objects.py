"""Reads the objects of classes that don't say whether they are data. Such an object may be a cart, or a client."""

import enum
import functools
from collections.abc import Container, Iterable, Iterator
from typing import Any

from agenthub.frameworks._shared import shapes
from agenthub.frameworks._shared.budgets import Budget


def parts_in(value: object, excluded: Container[int], budget: Budget) -> Iterator[Any]:
    """The value, and what it refers to, nearest first. `excluded` has the ids of objects."""
    pending: list[Any] = [value]
    seen: set[int] = set()
    for part in pending:
        if id(part) in excluded:
            continue
        yield part
        kind: Any = type(part)
        if has_parts(kind) and id(part) not in seen:
            seen.add(id(part))
            for items in part if issubclass(kind, shapes.CONTAINERS) else (), shapes.attributes_of(part):
                if budget.take(len(items)):
                    pending += [*items, *items.values()] if isinstance(items, dict) else items


def marks_of(parts: Iterable[Any], budget: Budget) -> list[object]:
    """Equal within one process as long as the parts have not changed."""

    def mark_of(part: Any) -> object:
        kind: Any = type(part)
        return (kind, part) if is_scalar(kind) and kind is not bytearray else (id(part), budget.checksum_of(part))

    return list(map(mark_of, parts))


def is_readable(part: object) -> bool:
    """False for what clients have: locks, sockets and functions."""
    kind: Any = type(part)
    return is_scalar(kind) or has_parts(kind)


def is_storable(part: object) -> bool:
    kind: Any = type(part)
    return is_scalar(kind) or (has_parts(kind) and not any(map(shapes.SECRET.search, shapes.attributes_of(part))))


@functools.lru_cache(maxsize=1024)
def is_scalar(kind: Any) -> bool:
    return kind in (type(None), bool, int) or issubclass(kind, enum.Enum) or bool(shapes.conversion_of(kind))


@functools.lru_cache(maxsize=1024)
def has_parts(kind: Any) -> bool:
    return not is_scalar(kind) and (shapes.is_data(kind) or shapes.is_plain(kind))
