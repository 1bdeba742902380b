"""An unavailable database is no refusal of a hook."""

import contextlib
import errno

import psycopg
import pytest
import sqlalchemy
from django import db

from agenthub.frameworks._shared.hook_errors import is_refusal


@pytest.fixture(params=["psycopg", "sqlalchemy", "django"])
def execute(request):
    if request.param == "psycopg":
        with contextlib.closing(psycopg.connect()) as connection:
            yield connection.execute
    elif request.param == "sqlalchemy":
        with sqlalchemy.create_engine("postgresql+psycopg://", poolclass=sqlalchemy.NullPool).connect() as connection:
            yield connection.exec_driver_sql
    else:
        with contextlib.closing(db.connections.create_connection("default")) as connection:
            yield connection.cursor().execute


@pytest.mark.parametrize(
    ("query", "is_final"),
    [("select pg_terminate_backend(pg_backend_pid())", False), ("do $$ begin raise 'blocked'; end $$", True)],
)
def test_a_lost_connection_is_retried_but_a_refused_query_is_final(execute, query, is_final):
    with pytest.raises((psycopg.Error, sqlalchemy.exc.DBAPIError, db.Error)) as caught:
        execute(query)
    assert is_refusal(caught.value) == is_final


@pytest.mark.parametrize(
    ("error", "is_final"),
    [
        (type("AdminShutdownError", (Exception,), {"sqlstate": "57P01"})(), False),
        (type("AutoReconnect", (type("ConnectionFailure", (Exception,), {}),), {})(), False),
        (OSError(errno.EHOSTUNREACH, "No route to host"), False),
        (OSError("Multiple exceptions"), False),
        (OSError("blocked"), True),
        (ValueError("OperationalError"), True),
    ],
)
def test_the_errors_of_other_drivers(error, is_final):
    assert is_refusal(error) == is_final
