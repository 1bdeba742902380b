"""A tool must not change the task's data in undeclared fields. It may change clients and shared caches."""

import array
import asyncio
import functools
import io
import itertools
import sqlite3
import threading
from dataclasses import dataclass, field
from types import SimpleNamespace

import pytest

from agenthub import App, TaskFailedError
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.options import Options

pytestmark = pytest.mark.short
NUMBERS = itertools.count()
CACHE, SEEN = {}, []


@dataclass
class Deps:
    part: object

    @functools.cached_property
    def prices(self):
        return {"tea": 4}


@dataclass
class Ticket:
    state: str = "open"

    def close(self):
        self.state = "closed"


@dataclass
class Client:
    lock: object = field(default_factory=threading.Lock)
    responses: dict = field(default_factory=dict)
    requests: int = 0

    def get(self):
        self.requests += 1
        self.responses[self.requests] = "ok"


def connect():
    return sqlite3.connect(":memory:", check_same_thread=False)


def handler_of(create, change, state=None):
    def handler(task, job):
        run = AgentRun(job, "", "", Options(state), deps=(deps := Deps(create())))
        run.tool("add", lambda: bool(change(deps)), "1")
        job.sleep(3600)

    return handler


LOST = {
    "list": (list, lambda deps: deps.part.append("tea")),
    "number": (int, lambda deps: setattr(deps, "part", 1)),
    "nested": (lambda: {"items": [Ticket()]}, lambda deps: deps.part["items"][0].close()),
    "beside a client": (lambda: [Client(), {}], lambda deps: deps.part[1].update(tea=None)),
    "long list": (lambda: [0] * 10_000, lambda deps: deps.part.append(1)),
    "buffer": (lambda: array.array("b", [0]), lambda deps: deps.part.append(1)),
    "text buffer": (io.StringIO, lambda deps: deps.part.write("tea")),
}
HARMLESS = {
    "client": (Client, lambda deps: deps.part.get()),
    "late connection": (lambda: None, lambda deps: setattr(deps, "part", connect())),
    "pool": (lambda: [connect(), connect()], lambda deps: deps.part.pop().close()),
    "pool by host": (dict, lambda deps: deps.part.update(shop=connect())),
    "queue": (asyncio.Queue, lambda deps: deps.part.put_nowait(1)),
    "cached property": (int, lambda deps: deps.prices),
    "equal value": (list, lambda deps: setattr(deps, "part", [])),
    "module's cache": (lambda: CACHE, lambda deps: deps.part.update({next(NUMBERS): 1})),
    "module's list": (lambda: SEEN, lambda deps: deps.part.append(next(NUMBERS))),
    "cache in own object": (
        lambda: SimpleNamespace(cache=CACHE),
        lambda deps: deps.part.cache.update({next(NUMBERS): 1}),
    ),
}


@pytest.mark.parametrize("kind", LOST)
def test_a_lost_change_fails_the_first_run(harness, kind):
    with pytest.raises(TaskFailedError, match="the step 'add' has changed the field 'part'") as failure:
        harness.run(handler_of(*LOST[kind]), "type:a")
    assert failure.value.result.attempts == 1


@pytest.mark.parametrize("kind", HARMLESS)
def test_clients_and_caches_stop_no_task(harness, kind):
    assert harness.run(handler_of(*HARMLESS[kind]), "type:a").result.outcome == "succeeded"


@pytest.mark.parametrize("state", [None, ["part"]])
def test_deps_that_have_a_client_are_no_client(harness, state):
    def handler(task, job):
        deps = Deps([])
        deps.client, deps.coupons = Client(), []
        AgentRun(job, "", "", Options(state), deps=deps).tool("add", lambda: deps.coupons.append("tea"), "1")

    with pytest.raises(TaskFailedError, match="the field 'coupons'"):
        harness.run(handler, "type:a")


def test_the_typed_handler_of_an_app_may_share_what_it_encloses(harness):
    app, cache = App(), {}

    @app.handler("type:a")
    async def handler(name: str, job) -> str:
        run = AgentRun(job, "", "", Options(["cart"]), deps={"cart": [], "cache": cache})
        await run.tool("add", lambda: cache.update({name: 1}), "1")
        return name

    assert harness.run(app, "type:a", "tea").result.text() == "tea"


def test_the_task_fails_although_the_program_catches_the_error(harness):
    def handler(task, job):
        run = AgentRun(job, "", "", Options(), deps=Deps(cart := []))
        try:
            run.tool("add", lambda: cart.append("tea"), "1")
        except Exception:  # noqa: BLE001
            return "done"

    with pytest.raises(TaskFailedError, match=r"state=\['part'\]"):
        harness.run(handler, "type:a")
