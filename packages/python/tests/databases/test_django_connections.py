import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from asgiref.sync import sync_to_async
from django.db import Error, connection, connections, transaction
from test_credit import balances, reset_tables
from waiting import TIMEOUT_S, until
from with_django import Account

from agenthub import Hub

# Stands for the threads in which a framework runs tools.
POOL = ThreadPoolExecutor(1)


def backend_pid():
    with connection.cursor() as cursor:
        return cursor.execute("select pg_backend_pid()").fetchone()[0]


def awaiting(start):
    async def handler(task, job):
        return await start(job)

    return handler


def step_handlers(query):
    """A handler for each kind of thread in which a step can query."""
    return {
        "handler's thread": lambda _, job: job.step("query", query, retry=2),
        "timeout": lambda _, job: job.step("query", query, retry=2, timeout_s=TIMEOUT_S),
        "own pool": lambda _, job: POOL.submit(job.step, "query", query, retry=2).result(),
        "bind": lambda _, job: job.step("query", lambda: POOL.submit(job.bind(query)).result(), retry=2),
        "def": awaiting(lambda job: job.step("query", query, retry=2)),
        "sync_to_async": awaiting(lambda job: job.step("query", lambda: sync_to_async(query)(), retry=2)),
        "to_thread": awaiting(lambda job: job.step("query", lambda: asyncio.to_thread(query), retry=2)),
    }


HANDLERS = step_handlers(backend_pid) | {
    "no step": lambda *_: backend_pid(),
    "async ORM": awaiting(lambda _: Account.objects.acount()),
    "transaction": awaiting(lambda _: sync_to_async(transaction.atomic(backend_pid))()),
}


@pytest.mark.parametrize("kind", HANDLERS)
def test_nothing_fails_after_an_idle_connection_is_lost(agenthub, disconnect, kind):
    async def main():
        async with Hub() as hub:
            hub.work("type:query", HANDLERS[kind])
            for id in "before", "after":
                await hub.request("type:query", id=id, max_attempts=1, retain=True)
                assert all(step.state == "succeeded" for step in await hub.steps("type:query", id))
                disconnect()

    asyncio.run(main())


@pytest.mark.parametrize("kind", step_handlers(None))
def test_the_next_try_of_a_step_gets_a_new_connection(agenthub, disconnect, kind):
    pids = []

    def query():
        pids.append(backend_pid())
        if len(pids) == 1:
            disconnect()
        return backend_pid()

    run = agenthub.run(step_handlers(query)[kind], "type:query", max_attempts=1)
    assert run.result.json() == pids[1] != pids[0]


def test_steps_leave_the_cursor_of_their_handler_open(agenthub, admin):
    reset_tables()
    admin.execute("insert into accounts values ('bob', 0), ('eva', 0)")

    def handler(task, job):
        return [job.step("query", backend_pid, key=each.name) for each in Account.objects.iterator(chunk_size=1)]

    pids = agenthub.run(handler, "type:query", max_attempts=1).result.json()
    assert pids == [pids[0]] * 3


@contextlib.contextmanager
def manual_transaction():
    transaction.set_autocommit(False)
    yield
    transaction.commit()


@pytest.mark.parametrize("begin", [transaction.atomic, manual_transaction])
@pytest.mark.parametrize("is_lost", [False, True])
def test_a_transaction_commits_all_its_writes_or_none(agenthub, disconnect, begin, is_lost):
    reset_tables()

    def handler(task, job):
        with begin():
            Account.objects.update(euros=5)
            if is_lost:
                disconnect()
            job.step("insert", lambda: Account.objects.create(name="bob", euros=1).name)

    run = agenthub.run(handler, "type:query", max_attempts=1, check=False)
    expected = ("failed", [("ann", 0)]) if is_lost else ("succeeded", [("ann", 5), ("bob", 1)])
    assert (run.result.outcome, sorted(balances())) == expected


@pytest.mark.parametrize("kind", ["handler's thread", "timeout", "def"])
def test_a_thread_of_the_sdk_returns_its_connection_to_the_pool(agenthub, monkeypatch, request, kind):
    monkeypatch.setitem(connections.settings["default"]["OPTIONS"], "pool", {"min_size": 1})
    request.addfinalizer(connection.close_pool)
    pid = agenthub.run(HANDLERS[kind], "type:query").result.json()
    until(lambda: connection.pool.get_stats()["pool_available"] == 1)
    assert agenthub.run(HANDLERS[kind], "type:query").result.json() == pid


def test_code_outside_handlers_keeps_its_connection(disconnect):
    with contextlib.closing(connection):
        backend_pid()
        disconnect()
        with pytest.raises(Error):
            backend_pid()
