import asyncio
import contextlib
import random
from functools import partial
from types import SimpleNamespace

import pytest

from agenthub import App, TaskFailedError
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.options import Options


def start(job, state=True):
    deps = SimpleNamespace(cart=[], token="secret", client=object())
    return AgentRun(job, "", "", Options(state), deps=deps), deps


@pytest.mark.parametrize("state", [True, ["cart"]])
def test_the_changes_of_tools_failed_tools_and_inner_agents_survive(harness, state):
    def handler(task, job):
        def fail():
            cart.append("x" * 9000)
            raise ValueError

        def delegate():
            cart.append("outer")
            with AgentRun(job, "", "", Options(), deps=deps) as inner:
                inner.tool("add", partial(cart.append, "inner"), "1")
                job.ask("More?", answer=object)

        run, deps = start(job, state)
        cart = deps.cart
        run.tool("add", partial(cart.append, "tea"), "1")
        cart.append("own")
        with contextlib.suppress(ValueError):
            run.tool("fail", fail, "2")
        run.tool("delegate", delegate, "3")
        return [item[:5] for item in cart]

    run = harness.run(handler, "type:a", answers=[True], check_replay=True)
    assert run.result.json() == ["tea", "own", "xxxxx", "outer", "inner"]


@pytest.mark.short
def test_an_undeclared_change_fails_without_its_value(harness):
    def handler(task, job):
        run, deps = start(job, ["cart"])
        run.tool("log in", lambda: setattr(deps, "token", "new secret"), "1")

    with pytest.raises(TaskFailedError, match=r"state=\['token'\]") as failure:
        harness.run(handler, "type:a")
    assert "secret" not in str(failure.value)


@pytest.mark.parametrize(("name", "message"), [("card", "SimpleNamespace lacks"), ("client", "can't be stored")])
def test_a_field_that_is_missing_or_no_data_is_refused(harness, name, message):
    with pytest.raises(TaskFailedError, match=message):
        harness.run(lambda task, job: start(job, [name]), "type:a")


def test_the_changes_of_a_failed_try_are_stored_with_the_last_try(harness):
    app = App()

    @app.handler("type:a", step_retry=2)
    def handler(task, job):
        def add():
            if job.step_attempt == 1:
                deps.cart.append("tea")
                raise ValueError

        run, deps = start(job)
        run.tool("add", add, "1")
        return deps.cart

    assert harness.run(app, "type:a", crash_after=1).result.json() == ["tea"]


@pytest.mark.short
def test_an_inner_agent_may_wait_beside_a_tool_with_changes(harness):
    async def handler(task, job):
        async def delegate():
            with AgentRun(job, "", "", Options(), deps=deps) as inner:
                await job.ask("More?", answer=object)
                await inner.tool("add", partial(deps.cart.append, "cake"), "1")

        run, deps = start(job)
        await asyncio.gather(
            run.tool("delegate", delegate, "1"), run.tool("add", partial(deps.cart.append, "tea"), "2")
        )
        return deps.cart

    assert harness.run(handler, "type:a", answers=[True], check_replay=True).result.json() == ["tea", "cake"]


@pytest.mark.parametrize("seed", range(4))
def test_concurrent_tools_never_lose_or_double_an_item(harness, seed):
    rng = random.Random(seed)

    async def handler(task, job):
        async def add(item):
            await asyncio.sleep(rng.choice([0, 0.01]))
            deps.cart.append(item)
            await asyncio.sleep(rng.choice([0, 0.01]))

        async def branch(items):
            for item in items:
                await run.tool("add", partial(add, item), item)

        run, deps = start(job)
        await asyncio.gather(*map(branch, ["ab", "c", "d"]))
        await job.sleep(1)
        return "".join(sorted(deps.cart))

    for crash_after in range(1, 5):
        result = harness.run(handler, "type:a", crash_after=crash_after, check=False).result
        assert (crash_after < 4 and "sequentially" in result.error) or result.text() == "abcd"


def test_changes_that_include_those_of_a_cut_off_tool_are_refused(harness):
    async def handler(task, job):
        async def slow():
            deps.cart.append("cake")
            await asyncio.sleep(60 if job.attempt == 1 else 0)

        run, deps = start(job)
        await asyncio.gather(run.tool("slow", slow, "1"), run.tool("add", partial(deps.cart.append, "tea"), "2"))

    with pytest.raises(TaskFailedError, match="'slow' has run beside it.*sequentially"):
        harness.run(handler, "type:a", crash_after=1)
