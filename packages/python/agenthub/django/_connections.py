"""Replaces and closes Django's database connections, which Django itself does only around a web request."""

import contextlib
import weakref
from typing import Any

from django.db import Error, connections  # type: ignore[import-untyped]

from agenthub._workers.current import running_job
from agenthub._workers.steps.scope import current_scope


def add_health_check(connection: Any, **_: object) -> None:
    """Tests a new connection whenever another run of a handler, or another try of a step, begins to use it.

    A connection belongs to a thread. The threads of `sync_to_async`, `asyncio.to_thread` and the frameworks' tools run
    no code of the SDK. So this extends the method that Django calls before each query and each transaction.
    """
    check_of_django = type(connection).close_if_health_check_failed
    opened, last_user = connection.connection, current_user()

    def check() -> None:
        nonlocal last_user
        check_of_django(connection)
        # Django also calls this while it prepares the next connection.
        if connection.connection is not opened or connection.in_atomic_block or not connection.get_autocommit():
            return
        if (user := current_user()) and user != last_user:
            last_user = user
            if not connection.is_usable():
                connection.close()

    connection.close_if_health_check_failed = check


def current_user() -> weakref.ref[Any] | None:
    """The running try of a step, or else the job. An idle connection must not keep its journal in memory."""
    user = current_scope.get() or running_job()
    return weakref.ref(user) if user else None


def close_connections() -> None:
    """Ignores `CONN_MAX_AGE`, because an idle thread of the SDK ends soon, and would leave its connections open."""
    for connection in connections.all(initialized_only=True):
        if not connection.in_atomic_block:
            with contextlib.suppress(Error):
                connection.close()
