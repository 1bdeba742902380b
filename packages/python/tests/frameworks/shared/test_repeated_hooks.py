"""A hook that has filled undeclared deps runs again, inside its finished step."""

import contextlib
import itertools
from functools import partial

import pytest

from agenthub import App
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.options import Options


def app_of(hook, **options):
    async def handler(task, job):
        with AgentRun(job, "", "", Options(), deps=(deps := {})) as run, contextlib.suppress(PermissionError):
            call = partial(hook, job, deps)
            deps["decision"] = await run.decide("guard", call, hook=call)
        await job.sleep(60)
        return deps

    async def lookup(task, job):
        return "A-17"

    app = App()
    app.handler("type:a", **options)(handler)
    app.handler("type:lookup")(lookup)
    return app


@pytest.mark.short
def test_its_steps_questions_subtasks_and_output_are_not_repeated(harness):
    async def hook(job, deps):
        await job.step("greet", lambda: job.emit("Hello. "))
        deps["account"] = (await job.request("type:lookup", "Ann")).text()
        deps["is_sure"] = await job.ask("Sure?", answer=object)
        await job.step("thank", lambda: job.emit("Thanks. "))
        await job.emit("Bye.")

    run = harness.run(app_of(hook), "type:a", answers=[True], check_replay=True)
    assert run.result.json() == {"account": "A-17", "is_sure": True, "decision": None}
    assert run.output == "Hello. Thanks. Bye."


@pytest.mark.parametrize(("first", "later"), list(itertools.permutations(["yes", "no", "error"], 2)))
def test_its_first_outcome_stands(harness, first, later):
    def hook(job, deps):
        deps["account"] = "A-17"
        if (outcome := next(outcomes)) == "error":
            raise PermissionError
        return outcome

    outcomes, decision = iter([first, later]), {} if first == "error" else {"decision": first}
    assert harness.run(app_of(hook), "type:a").result.json() == {"account": "A-17"} | decision


def test_an_error_before_its_change_fails_the_attempt(harness):
    def hook(job, deps):
        if next(calls) == 1:
            raise ConnectionError
        deps["account"] = "A-17"

    calls = itertools.count()
    assert harness.run(app_of(hook), "type:a").result.json()["account"] == "A-17"


@pytest.mark.parametrize(
    ("kind", "on_change", "report"),
    [("step", "hold", "is held"), ("request", "hold", "is held"), ("step", "continue", "lacks what 'guard'")],
)
def test_a_new_call_does_not_start(harness, caplog, on_change, report, kind):
    async def hook(job, deps):
        names.append(name := f"find-{len(names)}")
        await (job.step(name, partial(started.add, name)) if kind == "step" else job.request("type:find", name))
        deps["account"] = "A-17"

    names, started, app = [], set(), app_of(hook, on_change=on_change)
    app.handler("type:find")(lambda task, job: started.add(task.text()))
    with pytest.raises(AssertionError, match=report) if on_change == "hold" else contextlib.nullcontext():
        harness.run(app, "type:a")
    assert on_change == "hold" or report in caplog.text
    assert started == {"find-0"}
