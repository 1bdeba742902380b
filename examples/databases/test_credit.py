"""Checks the replay of both examples. It empties the tables of schema.sql, so give it a scratch database."""

import psycopg
import pytest
import with_django
import with_sqlalchemy


def reset_tables():
    with psycopg.connect() as db:
        db.execute("truncate accounts, bookings; insert into accounts values ('ann', 0)")


def balances():
    with psycopg.connect() as db:
        return db.execute("select name, euros from accounts").fetchall()


@pytest.mark.parametrize("app", [with_sqlalchemy.app, with_django.app])
def test_no_crash_changes_the_balance(agenthub, app):
    agenthub.run(app, "type:credit", "ann", answers=[True], check_replay=reset_tables, read_state=balances)
    assert balances() == [("ann", 45)]
