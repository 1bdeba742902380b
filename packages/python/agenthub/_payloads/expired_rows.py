"""SQLModel rows in values without a declared type. A commit expires all columns, and Pydantic then dumps `{}`."""

import contextlib
import sys
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any, TypeVar

from agenthub._base.logs import log
from agenthub._payloads.models import fields_of
from agenthub._payloads.paths import Unencodable
from agenthub._payloads.tables import REFRESH, parts_of, rows_in

T = TypeVar("T")

is_empty_allowed = ContextVar("agenthub.empty_rows", default=False)


@contextlib.contextmanager
def empty_rows() -> Iterator[None]:
    """Allows empty rows in the output of a tool, with a warning."""
    token = is_empty_allowed.set(True)
    try:
        yield
    finally:
        is_empty_allowed.reset(token)


def load_expired_rows(value: T) -> T:
    """Loads expired columns, but not deferred ones. Raises Unencodable for a row that stays empty, or logs a warning."""
    for row in rows_in(value, dumped_parts_of):
        state, cause = sys.modules["sqlalchemy"].inspect(row), None
        try:
            load_columns(row, state)
        except Exception as error:  # noqa: BLE001 - a database driver may raise anything.
            cause = error
        if state.expired:
            problem = f"the columns of a {type(row).__name__} are not loaded: {REFRESH}"
            if not is_empty_allowed.get():
                raise Unencodable(problem) from cause
            log.warning("a row is stored empty, because %s", problem)
    return value


def load_tool_rows(output: object) -> None:
    """A framework accepts an empty row from a tool, so its adapter does too."""
    with empty_rows():
        load_expired_rows(output)


def load_columns(row: object, state: Any) -> None:
    if not (session := state.session) or getattr(state, "async_session", None):
        return
    had_transaction = session.in_transaction()
    try:
        for name in state.expired_attributes & fields_of(row).keys():
            getattr(row, name)
    finally:
        # Otherwise the program's next `session.begin()` would fail.
        if not had_transaction and session.in_transaction():
            session.get_transaction().close()


def dumped_parts_of(value: Any) -> list[Any]:
    if not hasattr(type(value), "model_dump"):
        return parts_of(value)
    fields = [getattr(value, name, None) for name, field in fields_of(value).items() if not field.exclude]
    return [*fields, getattr(value, "__pydantic_extra__", None)]
