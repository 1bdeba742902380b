"""Rows of SQLModel tables. Pydantic builds a row with the table's constructor, which neither converts nor checks."""

import dataclasses
import functools
import sys
from collections import deque
from collections.abc import Iterator
from typing import Any, TypeVar

from agenthub._payloads.models import fields_of, input_key

T = TypeVar("T")


def is_row(value: Any) -> bool:
    return hasattr(type(value), "__sqlmodel_relationships__") and bool(value.model_config.get("table"))


def rows_in(value: object) -> Iterator[Any]:
    """The rows in collections, models and data classes, in order. Relationships are not followed."""
    pending: list[Any] = [value] if "sqlmodel" in sys.modules else []
    entered = set()
    while pending:
        part = pending.pop()
        if part is None or isinstance(part, (str, int, float, type)) or id(part) in entered:
            continue
        if is_row(part):
            yield part
        else:
            entered.add(id(part))
            pending += reversed(parts_of(part))


def parts_of(value: Any) -> list[Any]:
    if isinstance(value, (list, tuple, deque, dict)):
        return list(value.values() if isinstance(value, dict) else value)
    names = [field.name for field in dataclasses.fields(value)] if dataclasses.is_dataclass(value) else fields_of(value)
    return [getattr(value, name, None) for name in names]


def load_rows(value: T) -> T:
    """Loads expired and deferred columns, which Pydantic's dump would omit. Raises ValueError."""
    for row in rows_in(value):
        for name, field in fields_of(row).items():
            try:
                if not field.exclude:
                    getattr(row, name)
            except Exception as error:
                raise ValueError(
                    f"{type(row).__name__}.{name} is not loaded: "
                    "refresh the row after the commit, or set `expire_on_commit=False`"
                ) from error
    return value


def validate_rows(value: T) -> T:
    """Validates the rows of an input in place. Raises ValueError."""
    for row in rows_in(value):
        fields = fields_of(row)
        given = {
            input_key(row, name): each
            for name, each in columns_of(row)
            # A key is often declared as `id: int = Field(default=None)`.
            if name in row.model_fields_set and not (each is None and fields[name].default is None)
        }
        set_columns(row, dict(columns_of(type(row).model_validate(given))))
    return value


def restore_rows(value: T) -> T:
    """Gives the columns of stored rows their types, in place. Raises ValueError.

    A validator may change a value again, such as one that hashes a password. So validators run only if the types can't
    read the row.
    """
    for row in rows_in(value):
        if (columns := typed_columns(row)) is None:
            validate_rows(row)
        else:
            set_columns(row, columns)
    return value


def are_saved(value: object) -> bool:
    """Whether the value has rows, and each is in its database and unchanged."""
    states = [sys.modules["sqlalchemy"].inspect(row) for row in rows_in(value)]
    return bool(states) and all(each.has_identity and not (each.modified or each.was_deleted) for each in states)


def detach_rows(value: T) -> T:
    """SQLAlchemy would otherwise take a restored row for a new one, whose relationships are empty."""
    for row in rows_in(value):
        sys.modules["sqlalchemy.orm"].make_transient_to_detached(row)
    return value


def typed_columns(row: Any) -> dict[str, Any] | None:
    if row.__pydantic_decorators__.field_serializers:
        return None
    try:
        adapters = adapters_of(row.__class__)
        return {name: adapters[name].validate_python(each) for name, each in columns_of(row) if each is not None}
    except (RuntimeError, TypeError, ValueError):
        return None


def check_same_tables(returned: object, restored: object) -> None:
    """In a union, the first table accepts the columns of any other. Raises TypeError."""
    before, after = list(rows_in(returned)), list(rows_in(restored))
    for own, other in zip(before, after, strict=True) if len(before) == len(after) else ():
        if not isinstance(own, type(other)):
            raise TypeError(
                f"a row of {type(own).__name__} would be read as {type(other).__name__}: "
                "instead of a union, use a model with a field for each table"
            )


@functools.lru_cache(maxsize=1024)
def adapters_of(table: Any) -> dict[str, Any]:
    from pydantic import TypeAdapter

    return {name: TypeAdapter(field.annotation) for name, field in table.model_fields.items()}


def columns_of(row: object) -> list[tuple[str, Any]]:
    return [(name, vars(row)[name]) for name in fields_of(row) if name in vars(row)]


def set_columns(row: Any, columns: dict[str, Any]) -> None:
    # Not `setattr`, which would mark the defaults as set. SQLAlchemy reads the values from the same dict.
    vars(row).update(columns)
