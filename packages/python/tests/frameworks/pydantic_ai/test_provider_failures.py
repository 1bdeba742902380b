"""What becomes of a task whose provider fails, with the real OpenAI client."""

import logging

import pytest
from mock_provider import Call, HttpError, Reply
from programs import model_of
from pydantic_ai import Agent, ModelRetry, UsageLimits
from pydantic_ai.capabilities import Hooks
from pydantic_ai.exceptions import ModelConnectionError
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from scripted import answering, durable, failing

from agenthub import LogFilter, Retry
from agenthub.frameworks.pydantic_ai import AgentHubDurability

RETRY = {"step_retry": Retry(max_attempts=2, backoff_s=0)}


@pytest.mark.parametrize("api", [OpenAIChatModel, OpenAIResponsesModel])
@pytest.mark.parametrize("fault", [HttpError(503), Reply("Half of", cut=True), Reply("Half of", stall=True)], ids=repr)
def test_an_outage_uses_no_attempt_and_leaves_no_text(run, provider, api, fault):
    provider.reset(lambda request: fault if request.repeats < 2 else "All of it.")
    agent = Agent(model_of(provider, api=api), capabilities=[AgentHubDurability(stall_timeout_s=0.3)])
    ended = run(answering(agent), defaults=RETRY, max_attempts=2)
    assert (ended.output, ended.text, ended.result.attempts) == ("All of it.", "All of it.", 1)


def test_an_outage_is_logged_and_the_line_of_a_tool_names_its_step(run, provider, caplog, monkeypatch):
    def refund() -> None:
        logging.getLogger("tool").info("refunding")

    caplog.set_level(logging.INFO)
    monkeypatch.setattr(caplog.handler, "filters", [LogFilter()])
    replies = iter([[Call("refund", {})], Reply("Half of", cut=True), "Done."])
    provider.reset(lambda request: next(replies))
    run(answering(Agent(model_of(provider), tools=[refund], capabilities=[AgentHubDurability()])))
    assert ["refund" in each.step for each in caplog.records if each.name == "tool"] == [True]
    assert caplog.text.count("has met an outage") == 1


def test_a_cut_stream_of_the_program_is_requested_again(run, provider):
    provider.reset(lambda request: "All of it." if request.repeats else Reply("Half of", cut=True))
    agent = Agent(model_of(provider), capabilities=[AgentHubDurability(output="none")])

    async def handler(task, job):
        async with agent.run_stream("Hello") as stream:
            return await stream.get_output()

    assert run(handler).output == "All of it."


def test_a_profile_can_allow_streams_without_an_end(run, provider):
    provider.reset(lambda request: Reply("All of it.", cut=True))
    model = model_of(provider, profile={"openai_chat_streaming_requires_finish_reason": False})
    assert run(answering(durable(model))).output == "All of it."


@pytest.mark.parametrize("requires_end", [False, True])
def test_a_fallback_model_streams_with_the_profile_of_the_model_that_answers(run, provider, requires_end):
    provider.reset(lambda request: "All of it." if request.repeats else Reply("Half of", cut=True))
    profile = {} if requires_end else {"openai_chat_streaming_requires_finish_reason": False}
    agent = durable(FallbackModel(model_of(provider, profile=profile), model_of(provider, "spare")))

    async def handler(task, job):
        async with agent.run_stream("Hello") as stream:
            return await stream.get_output()

    assert run(handler).output == ("All of it." if requires_end else "Half of")


def test_an_outage_of_an_agent_in_a_tool_uses_no_attempt(run, provider):
    async def delegate():
        return (await durable(model_of(provider)).run("Inner")).output

    def model(request):
        if request.tools:
            return request.results[0] if request.results else Call("delegate")
        return HttpError(429) if request.repeats < 2 else "Done."

    provider.reset(model)
    ended = run(answering(durable(model_of(provider), tools=[delegate])), defaults=RETRY)
    assert ended.output == "Done."
    assert ended.result.attempts == 1
    assert len(provider.requests) == 5


@pytest.mark.parametrize("reply", [HttpError(400), Reply(finish="content_filter"), Call("unknown")], ids=repr)
def test_a_hopeless_run_is_not_repeated(run, provider, reply):
    provider.reset(lambda request: reply)
    handler = answering(durable(model_of(provider)), usage_limits=UsageLimits(request_limit=1))
    result = run(handler, defaults=RETRY).result
    assert result.outcome == "failed"
    assert result.attempts == 1
    assert len(provider.requests) == 1


@pytest.mark.parametrize("reply", [Call("final_result", {"response": "many"}), Call("unknown"), Call("fail")], ids=repr)
def test_an_invalid_response_is_requested_again(run, provider, reply):
    provider.reset(lambda request: Call("final_result", {"response": 7}) if request.repeats else reply)
    agent = durable(model_of(provider), output_type=int, tools=[failing(ModelRetry("no"))], retries=0)
    ended = run(answering(agent))
    assert ended.output == "7"
    assert ended.result.attempts == 2
    assert len(provider.requests) == 2


@pytest.mark.parametrize("defaults", [{}, RETRY], ids=repr)
@pytest.mark.parametrize("reply", [Call("final_result", {"response": "many"}), Call("unknown"), Call("fail")], ids=repr)
def test_a_response_that_stays_invalid_uses_up_the_attempts(run, provider, reply, defaults):
    def fail():
        raise ModelRetry("no")

    provider.reset(lambda request: reply)
    agent = durable(model_of(provider), output_type=int, tools=[fail], retries=0)
    result = run(answering(agent), defaults=defaults, max_attempts=3).result
    assert result.outcome == "failed"
    assert result.attempts == 3
    assert len(provider.requests) == 3


def test_a_function_computes_the_cost(run, provider):
    def cost(model, usage):
        return {"large": 3}[model] * usage.input_tokens + usage.output_tokens

    assert run(answering(Agent(model_of(provider, "large"), capabilities=[AgentHubDurability(cost=cost)]))).cost == 35


def test_an_agent_in_a_tool_inherits_the_cost_function(run, provider):
    async def delegate():
        return (await durable(model_of(provider)).run("Inner")).output

    provider.reset(lambda request: Call("delegate") if request.tools and not request.results else "Done.")
    agent = Agent(model_of(provider), tools=[delegate], capabilities=[AgentHubDurability(cost=lambda *_: 100)])
    assert run(answering(agent)).cost == 300


def test_the_error_of_a_cut_stream_names_the_setting(run, provider):
    async def handler(task, job):
        with pytest.raises(ModelConnectionError) as caught:
            await durable(model_of(provider)).run("Hello")
        return str(caught.value)

    provider.reset(lambda request: Reply("Half of", cut=True))
    assert "openai_chat_streaming_requires_finish_reason" in run(handler).output


class ModerationError(Exception):
    status_code = 503


@pytest.mark.parametrize("place", ["hook", "validator"])
@pytest.mark.parametrize("kind", [ModerationError, TimeoutError, ConnectionError])
def test_a_transient_error_that_a_hook_raises_itself_is_retried(run, provider, place, kind):
    async def moderate(ctx, value):
        try:
            if errors:
                raise errors.pop()
        except ConnectionError as error:
            raise RuntimeError("no moderation") from error
        return value

    errors, hooks = [kind()], [Hooks(before_model_request=moderate)] if place == "hook" else []
    agent = Agent(model_of(provider), capabilities=[*hooks, AgentHubDurability()])
    agent.output_validator(moderate)
    provider.reset(lambda request: "Done.")
    ended = run(answering(agent))
    assert ended.output == "Done."
    assert ended.result.attempts == 2
    assert len(provider.requests) == 1


def test_a_stream_may_end_with_only_its_last_line(run, provider):
    replies = [Reply("Half", cut=True), Reply("Whole", cut=True, done=True), HttpError(400)]
    provider.reset(lambda request: replies[request.repeats])
    assert run(answering(durable(model_of(provider)))).output == "Whole"
