"""Rows of SQLModel tables. Pydantic builds a row with the table's constructor, which neither converts nor checks."""

import dataclasses
import functools
import json
import sys
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, TypeVar
from urllib.parse import quote, unquote

from agenthub._payloads.models import fields_of, input_key

T = TypeVar("T")

# The media type of a stored result whose rows are all saved and unchanged.
SAVED_ROWS = "application/json; rows=saved"
# Followed by percent-encoded JSON, which has the `unsaved_columns` of each row: {"bill.1":[["note"]],"bill.None":[null]}.
ROW_STATES = "application/json; row-states="
REFRESH = "refresh the row after the commit, or set `expire_on_commit=False`"


def is_row(value: Any) -> bool:
    return hasattr(type(value), "__sqlmodel_relationships__") and bool(value.model_config.get("table"))


def rows_in(value: object, parts: Callable[[Any], list[Any]] | None = None) -> Iterator[Any]:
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
            pending += reversed((parts or parts_of)(part))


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
                raise ValueError(f"{type(row).__name__}.{name} is not loaded: {REFRESH}") from error
    return value


def validate_rows(value: T, *, allows_incomplete: bool = False) -> T:
    """Validates the rows of an input in place. An allowed incomplete row stays as it was sent. Raises ValueError."""
    for row in rows_in(value):
        fields = fields_of(row)
        given = {
            input_key(row, name): each
            for name, each in columns_of(row)
            # A key is often declared as `id: int = Field(default=None)`.
            if name in row.model_fields_set and not (each is None and fields[name].default is None)
        }
        try:
            set_columns(row, dict(columns_of(type(row).model_validate(given))))
        except Exception as error:
            if not (allows_incomplete and is_only_incomplete(row, error)):
                raise
    return value


def is_only_incomplete(row: object, error: Exception) -> bool:
    """Whether the validation has failed only for missing or null columns."""
    if hasattr(error, "errors"):
        return all(each["type"] == "missing" or each["input"] is None for each in error.errors())
    # A validator that reads such a column may raise anything.
    return any(field.is_required() and vars(row).get(name) is None for name, field in fields_of(row).items())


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


def media_type_of(value: object) -> str:
    """The media type that tells `detach_rows` which rows are in their database, or '' if none is."""
    rows = [(row, unsaved_columns(row)) for row in rows_in(value)]
    if all(columns is None for _, columns in rows):
        return ""
    if all(columns == [] for _, columns in rows):
        return SAVED_ROWS
    # By key and not by position, because a deployment may reorder the fields of the result's type.
    states: dict[str, list[list[str] | None]] = {}
    for row, columns in rows:
        states.setdefault(key_of(row), []).append(columns)
    return ROW_STATES + quote(json.dumps(states, separators=(",", ":")), safe="")


def unsaved_columns(row: Any) -> list[str] | None:
    """The changed columns of a row, or None if the row was not saved under its current key."""
    state = sys.modules["sqlalchemy"].inspect(row)
    if not state.has_identity or state.was_deleted:
        return None
    names = state.mapper.column_attrs.keys() if state.modified else []
    changed = [name for name in names if state.attrs[name].history.has_changes()]
    if any(state.mapper.columns[name].primary_key for name in changed):
        return None
    return [name for name, field in fields_of(row).items() if name in changed and not field.exclude]


def key_of(row: Any) -> str:
    return ".".join(map(str, [row.__tablename__, *row.__mapper__.primary_key_from_instance(row)]))


def detach_rows(value: T, media_type: str) -> T:
    """SQLAlchemy would otherwise take a restored row for a new one, whose relationships are empty."""
    if media_type == SAVED_ROWS:
        for row in rows_in(value):
            detach(row, [])
    elif media_type.startswith(ROW_STATES):
        states = {key: iter(each) for key, each in json.loads(unquote(media_type.removeprefix(ROW_STATES))).items()}
        for row in rows_in(value):
            if (key := key_of(row)) in states and (changed := next(states[key], None)) is not None:
                detach(row, changed)
    return value


def detach(row: object, changed: list[str]) -> None:
    orm = sys.modules["sqlalchemy.orm"]
    orm.make_transient_to_detached(row)
    for name in vars(row).keys() & changed:
        orm.attributes.flag_modified(row, name)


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
