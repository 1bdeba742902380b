"""The errors of models and tools: what the task makes of them, and what the agent sees in a later run."""

import asyncio

import pytest
from pydantic_ai import Agent, ModelHTTPError, ModelRetry, UserError
from pydantic_ai.capabilities import Hooks, ModelFallback, RetryOnModelErrors
from pydantic_ai.exceptions import FallbackExceptionGroup, ModelRateLimitError, ModelRequestTimeout
from scripted import Script, answering, call, durable, failing

from agenthub import PermanentError, RetryLater
from agenthub.frameworks.pydantic_ai import AgentHubDurability

UNAVAILABLE = ModelHTTPError(503, "model", "<html>" + "\x00é" * 10_000, headers={"set-cookie": "secret"})


def rate_limit(**fields):
    return ModelHTTPError.for_category(ModelRateLimitError, status_code=429, model_name="model", **fields)


def with_fallback(first, second, **options):
    return Agent(first, capabilities=[ModelFallback(second), AgentHubDurability(models={"second": second})], **options)


@pytest.mark.parametrize(
    "error",
    [
        ValueError("two\nlines"),
        KeyError("order"),
        FileNotFoundError(2, "no such file"),
        rate_limit(body={"code": "slow"}, retry_after=2.5, headers={"x-should-retry": "true"}),
        ModelRateLimitError("model", "slow down"),
        ModelRequestTimeout("model", 3),
        FallbackExceptionGroup("all have failed", [rate_limit(), ValueError("no")]),
    ],
    ids=repr,
)
def test_a_recorded_error_is_rebuilt_with_its_class_and_attributes(run, error):
    def view(each):
        public = {name: value for name, value in vars(each).items() if not name.startswith("_")}
        return type(each), str(each), repr(each), public

    copy, _ = caught_in_a_later_run(run, error)
    assert copy is not error
    assert view(copy) == view(error)


def test_a_large_error_fits_a_step_and_has_no_cookies(run):
    copy, steps = caught_in_a_later_run(run, UNAVAILABLE)
    assert "secret" not in repr((steps, copy.headers))
    assert copy.status_code == 503


def caught_in_a_later_run(run, error):
    agent, caught = durable(Script([failing(error)])), []

    async def handler(task, job):
        with pytest.raises(type(error)) as raised:
            await agent.run("Hello")
        caught.append(raised.value)
        await job.step("after", lambda: None)
        if job.attempt == 1:
            raise ConnectionError("the worker crashes")

    steps = run(handler).steps
    return caught[1], steps


def test_after_an_outage_the_same_attempt_continues_at_the_model_call_that_has_failed(run):
    model = Script(["One. ", call("note", "a")], ["Tw", failing(UNAVAILABLE), "o."])

    def note():
        pass

    ended = run(answering(durable(model, tools=[note])))
    assert ended.text == "One. Two."
    assert ended.result.attempts == 1
    assert len(model.requests) == 3
    assert (ended.labels(), ended.labels("failed")) == (["model", "tool:note a", "model"], ["model"])


def test_the_task_fails_with_the_original_error(run):
    result = run(answering(durable(Script([failing(ValueError("no"), times=2)]))), max_attempts=2).result
    assert (result.attempts, result.error) == (2, "ValueError: no: the step 'model' has failed")


@pytest.mark.parametrize("error", [PermanentError("no"), UserError("no")], ids=repr)
def test_a_permanent_error_of_a_tool_ends_the_task(run, error):
    result = run(answering(durable(Script([call("fail", "a")]), tools=[failing(error, times=2)]))).result
    assert (result.outcome, result.attempts) == ("failed", 1)


def test_retry_later_in_a_tool_uses_no_attempt(run):
    agent = durable(Script([call("fail", "a")], ["Done."]), tools=[failing(RetryLater(0.001))])
    ended = run(answering(agent), max_attempts=1)
    assert (ended.output, ended.labels("failed")) == ("Done.", [])


def test_a_later_run_falls_back_again_without_calling_either_model(run):
    first, second = Script([failing(UNAVAILABLE), "First."]), Script(["Second."])
    ended = run(answering(with_fallback(first, second), crash=True))
    assert ended.output == "Second."
    assert ended.text == "Second."
    assert len(first.requests) == 1
    assert len(second.requests) == 1


def test_if_all_models_have_failed_the_next_attempt_begins_with_the_first(run):
    first, second = Script([failing(rate_limit()), "First."]), Script([failing(rate_limit()), "Second."])
    assert run(answering(with_fallback(first, second))).output == "First."


def test_a_request_that_has_timed_out_does_not_run_again_after_a_fallback(run):
    first, second = Script([asyncio.Event().wait], settings={"request_timeout": 0.5}), Script(["Second."])
    ended = run(answering(with_fallback(first, second), crash=True))
    assert ended.output == "Second."
    assert len(first.requests) == 1
    assert len(second.requests) == 1


def test_an_error_hook_gets_the_error_of_a_tool_also_in_a_later_run(run):
    errors = []

    def to_model(ctx, *, call, tool_def, args, error):
        errors.append(repr(error))
        raise ModelRetry("unknown order")

    model = Script([call("fail", "a")], ["Done."])
    agent = durable(model, Hooks(tool_execute_error=to_model), tools=[failing(KeyError("A-17"))])
    assert run(answering(agent, crash=True)).output == "Done."
    assert errors == ["KeyError('A-17')"] * 2


def test_a_short_pause_before_a_retry_is_a_step(run):
    model = Script([failing(rate_limit(retry_after=0.001)), "Done."])
    ended = run(answering(durable(model, RetryOnModelErrors(initial_delay=0.001)), crash=True))
    assert ended.output == "Done."
    assert ended.labels() == ["pause", "model", "after"]
    assert len(model.requests) == 2


def test_a_long_pause_before_a_retry_holds_no_worker(run):
    has_failed, fail = asyncio.Event(), failing(rate_limit(retry_after=600))

    async def fail_and_tell():
        has_failed.set()
        await fail()

    async def wake(hub, stream):
        await has_failed.wait()
        async for event in hub.events(stream.mailbox, stream.id):
            if event.kind == "wait":
                return await hub.wake(stream.mailbox, stream.id)

    agent = durable(Script([fail_and_tell, "Done."]), RetryOnModelErrors(max_delay=3600))
    ended = run(answering(agent), during=wake)
    assert ended.output == "Done."
    assert [step.kind for step in ended.steps] == ["step", "sleep", "step"]


def test_the_timeout_of_a_run_counts_from_its_first_start(run):
    deadlines, hooks = [], Hooks(before_run=lambda ctx: deadlines.append(ctx.deadline))
    assert run(answering(durable(Script(["Done."]), hooks), crash=True, timeout=600)).output == "Done."
    assert deadlines == [deadlines[0]] * 2


@pytest.mark.short
@pytest.mark.parametrize("undoes", [False, True])
def test_a_tool_runs_again_unless_its_error_was_compensated(run, undoes):
    log, fail_once = [], failing(RuntimeError("a passing error"))

    async def charge(seat: int):
        if seat == 2:
            await asyncio.sleep(0.1)
            await fail_once()
        log.append(seat)

    agent = durable(Script([call("charge", str(each), seat=each) for each in (1, 2, 3)], ["Booked."]), tools=[charge])

    async def handler(task, job):
        try:
            await agent.run("Book it.")
        except Exception:
            if undoes:
                await job.step("release", lambda: log.append(0))
            raise

    outcome = run(handler).result.outcome
    assert (outcome, sorted(log)) == (("failed", [0, 1, 3]) if undoes else ("succeeded", [1, 2, 3]))
