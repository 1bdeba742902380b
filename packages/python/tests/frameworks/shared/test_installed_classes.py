"""State whose classes come from `site-packages`."""

import array
import contextlib
import re
import sys
import threading
from types import SimpleNamespace

import pydantic
import pytest

from agenthub import Hub, TaskFailedError
from agenthub.frameworks._shared import shapes
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.options import Options


class Thing:
    __module__ = "installed_shop"

    def __init__(self, **attributes):
        vars(self).update(attributes)


class Session(Thing):
    __module__ = "installed_shop"

    def __exit__(self, *_):
        pass


@pytest.fixture(autouse=True)
def installed(monkeypatch):
    monkeypatch.setitem(sys.modules, "installed_shop", SimpleNamespace(__file__="site-packages/installed_shop.py"))
    # Another test may have reached these classes without their module.
    shapes.is_of_program.cache_clear()
    shapes.is_data.cache_clear()


@pytest.fixture
def outcome_of(harness):
    """Returns the result, the warnings and the journal of a task that is suspended after its tools."""

    def run(state, new_cart, tools, read=lambda cart: None):
        def handler(task, job):
            agent = AgentRun(job, "", "", Options(state), deps=SimpleNamespace(cart=(cart := new_cart())))
            for number, tool in enumerate(tools):
                agent.tool("tool", lambda tool=tool: tool(cart), str(number))
            job.sleep(3600)
            return [read(cart)]

        result = harness.run(handler, "type:a").result
        with Hub(harness.address, namespace=harness.namespace) as hub:
            task = hub.get_task("type:a", result.task_id, include_history=True).result()
            journal = [step.result.payload for step in hub.steps("type:a", result.task_id).result() if step.result]
        return result.json()[0], " ".join(each.message for each in task.replay_warnings), str(journal)

    return run


@pytest.mark.short
def test_a_named_field_is_stored_without_its_clients(outcome_of):
    def new_cart():
        clients = [Session(login="hunter2"), Thing(login="hunter2"), pydantic.SecretStr("hunter2")]
        return Thing(items=[Thing(n=1), Thing(n=2), Thing(n=3)], clients=clients, lock=threading.Lock())

    tools = [
        lambda cart: cart.items.append(Thing(n=4, cart=cart)),
        lambda cart: cart.items.reverse(),
        lambda cart: [setattr(each, "n", 0) for each in (*cart.items[1:3], cart.clients[0])],
        lambda cart: setattr(cart.items[1], "n", 3),
    ]
    result, warnings, journal = outcome_of(["cart"], new_cart, tools, lambda cart: [each.n for each in cart.items])
    assert result == [4, 3, 0, 1]
    assert warnings == ""
    assert "hunter2" not in journal


@pytest.mark.parametrize(
    ("state", "attributes", "advice"),
    [
        (True, {}, "list the fields"),
        (True, {"lock": threading.Lock()}, ""),
        (["cart"], {"lock": threading.Lock()}, ""),
        (["cart"], {"api_key": "hunter2"}, "make it a data class"),
        (None, {}, "state=['cart']"),
        (None, {"lock": threading.Lock()}, ""),
        (False, {}, ""),
    ],
)
def test_a_change_of_a_skipped_object_is_not_stored(outcome_of, state, attributes, advice):
    tools = [lambda cart: cart[0].items.append("hunter2")]
    with pytest.raises(TaskFailedError, match=re.escape(advice)) if advice else contextlib.nullcontext():
        _, warnings, journal = outcome_of(state, lambda: [Thing(items=[], **attributes)], tools)
        assert (warnings, "hunter2" in journal) == ("", False)


def test_an_object_that_can_no_longer_be_stored_fails_the_task(outcome_of):
    tools = [lambda cart: setattr(cart[0], "numbers", array.array("f"))]
    with pytest.raises(TaskFailedError, match="a Thing in the field 'cart'"):
        outcome_of(["cart"], lambda: [Thing()], tools)


@pytest.mark.parametrize("state", [None, ["cart"]])
def test_the_error_does_not_advise_to_declare_what_cannot_be_stored(outcome_of, state):
    def new_frame():
        return Thing(columns=[array.array("f")])

    def change(cart):
        (cart[0].columns if state else cart).append(new_frame())

    with pytest.raises(TaskFailedError, match="a part of it can't be stored") as failure:
        outcome_of(state, lambda: [new_frame()], [change])
    assert "state=[" not in str(failure.value)
