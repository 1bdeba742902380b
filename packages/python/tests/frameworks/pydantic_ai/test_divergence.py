"""Where a later run can't behave like the first one, the task fails or is held."""

import asyncio
import contextlib
import itertools
import threading

import pytest
from pydantic import BaseModel, Field
from pydantic_ai import ModelRetry, RunContext, RunUsage, TextOutput, Tool, ToolFailed
from pydantic_ai.capabilities import Hooks
from pydantic_core import to_jsonable_python
from scripted import Script, answering, call, durable, failing

from agenthub import RetryLater


def calling(tool, *capabilities):
    return durable(Script([call("work", "a")], ["Done."]), *capabilities, tools=[Tool(tool, name="work")])


def ignoring_errors():
    return Hooks(tool_execute_error=lambda ctx, **_: "failed")


@pytest.mark.parametrize(
    ("error", "failure"),
    [(ModelRetry, ""), (ToolFailed, "has continued without calling the tool 'work'")],
)
def test_a_call_that_was_invalid_in_the_first_run_is_not_executed_later(run, error, failure):
    calls, fail_once = [], failing(error("closed"))

    async def check(ctx, *, args, **_):
        await fail_once()
        return args

    agent = calling(lambda: calls.append(1), Hooks(before_tool_validate=check))
    options = {"defaults": {"on_change": "continue"}, "warns": "is new to this task"} if failure else {}
    result = run(answering(agent, crash=True), **options).result
    assert calls == []
    assert result.outcome == ("failed" if failure else "succeeded")
    assert failure in (result.error or "")


def test_runs_that_differ_only_in_their_instructions_do_not_swap(run):
    agent = durable(Script(["Done."]))

    async def handler(task, job):
        names = ["Ann", "Bob"][:: 1 if job.attempt == 1 else -1]
        await asyncio.gather(*(agent.run("Write.", instructions=name) for name in names), return_exceptions=True)
        if job.attempt == 1:
            raise ConnectionError("the worker crashes")

    assert "run_key" in run(handler, defaults={"on_change": "continue"}).result.error


def test_a_feature_that_pydantic_ai_refuses_fails_the_task_even_if_the_error_is_caught(run):
    async def cancel(ctx: RunContext):
        ctx.cancel()

    async def handler(task, job):
        with contextlib.suppress(Exception):
            await calling(cancel).run("Hello")

    assert "`cancel` is not supported" in run(handler).result.error


def test_an_error_hook_does_not_handle_retry_later(run):
    ended = run(answering(calling(failing(RetryLater(0.001)), ignoring_errors())))
    assert (ended.output, ended.labels()) == ("Done.", ["model", "tool:work a", "model"])


def test_the_error_of_a_hook_that_ends_the_attempt_does_not_hold(run):
    fail_once = failing(ConnectionError("no database"))
    agent = durable(Script(["Done."]), Hooks(before_run=lambda ctx: fail_once()))
    assert run(answering(agent)).output == "Done."


def test_a_hook_may_change_a_result_differently(run):
    numbers = itertools.count()
    agent = calling(lambda: None, Hooks(after_tool_execute=lambda ctx, **_: next(numbers)))
    assert run(answering(agent, crash=True)).output == "Done."


def test_an_output_that_is_no_data_fails_the_task(run):
    def lock_for(text: str):
        return threading.Lock()

    result = run(answering(durable(Script(["Done."]), output_type=TextOutput(lock_for)))).result
    assert (result.attempts, "can't be stored" in result.error) == (1, True)


@pytest.mark.parametrize("fails", [False, True])
def test_usage_that_no_step_has_stops_no_task(run, fails):
    usage = RunUsage()

    async def delegate(ctx: RunContext):
        await durable(Script(["Inner."])).run("Hello", usage=ctx.usage if fails else usage)
        if fails:
            raise ValueError

    assert run(answering(calling(delegate, ignoring_errors()), usage=usage)).output == "Done."


@pytest.mark.parametrize("place", ["before_run", "before_model_request", "before_tool_execute", "output"])
def test_a_tripped_guardrail_is_not_retried(run, place):
    calls = []

    def guard(first, *_, **__):
        calls.append(1)
        raise ValueError("forbidden")

    agent = calling(lambda: None, *([] if place == "output" else [Hooks(**{place: guard})]))
    agent.output_validator(guard)
    result = run(answering(agent), defaults={"step_retry": True}).result
    assert "forbidden" in result.error
    assert result.attempts == 1
    assert calls == [1]


@pytest.mark.parametrize("place", ["before_run", "after_model_request", "after_tool_execute", "output"])
@pytest.mark.parametrize("error", [ConnectionError, lambda: RetryLater(0.001)])
@pytest.mark.parametrize("failing_run", [1, 2])
def test_the_transient_error_of_a_hook_is_retried_and_holds_nothing(run, place, error, failing_run):
    runs, calls = [], []

    def hook(first, **given):
        if len(runs) == failing_run:
            raise error()
        return given.get("response") or given.get("result") or first

    agent = calling(lambda: calls.append(1) or "ok", *([] if place == "output" else [Hooks(**{place: hook})]))
    agent.output_validator(lambda text: hook(text) if place == "output" else text)

    async def handler(task, job):
        runs.append(1)
        output = (await agent.run("Hello")).output
        await job.sleep(0.001)
        return output

    assert run(handler).output == "Done."
    assert calls == [1]


def test_a_transient_error_of_the_code_that_reads_a_stream_is_retried(run):
    async def handler(task, job):
        async with durable(Script(["Done."])).run_stream("Hello") as stream:
            if job.attempt == 1:
                raise ConnectionError("busy")
            return await stream.get_output()

    assert run(handler).output == "Done."


class Order(BaseModel):
    euros: int


def test_a_hook_can_read_a_result_as_json(run):
    seen = []
    hooks = Hooks(after_tool_execute=lambda ctx, *, result, **_: seen.append(to_jsonable_python(result)["euros"]))
    assert run(answering(calling(lambda: Order(euros=4), hooks), crash=True)).output == "Done."
    assert seen == [4, 4]


class Account(BaseModel):
    password: str = Field(exclude=True)


def test_a_result_with_an_excluded_field_is_json_in_every_run(run):
    classes = []
    hooks = Hooks(after_tool_execute=lambda ctx, *, result, **_: classes.append(type(result)))
    ended = run(answering(calling(lambda: Account(password="hunter2"), hooks), crash=True))
    assert (classes, "hunter2" in ended.steps[1].result.text()) == ([dict, dict], False)
