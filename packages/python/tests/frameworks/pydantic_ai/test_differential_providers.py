"""The real clients of OpenAI, Anthropic, Google and Bedrock, with plain requests and with the adapter's streams."""

import pytest
from clients import MODELS, bedrock_client, interactions
from mock_provider import FAILURES, Call, HttpError, Reply, turns
from programs import agent_of, pay_tool, report
from pydantic_ai import Agent
from pydantic_ai.exceptions import ContentFilterError
from scripted import answering, durable

from agenthub._steps.service_errors import Diagnosis, diagnose
from agenthub.frameworks.pydantic_ai import AgentHubDurability

each_api = pytest.mark.parametrize("api", MODELS)
each_stream = pytest.mark.parametrize("stream", ["always", "auto"])
PAYMENTS = [Call("pay", {"euros": 4}), Call("pay", {"euros": 40})]


def paying(api, stream=None):
    async def program(world):
        try:
            result = await agent_of(world, model=MODELS[api](world), tools=[pay_tool(world)], stream=stream).run(
                "Hello"
            )
        except ContentFilterError as error:
            # Its body has timestamps.
            return error.message
        return result.output, result.response.finish_reason, result.usage.total_tokens

    return program


@each_api
@each_stream
def test_reasoning_and_parallel_calls(compare, api, stream):
    world = compare(paying(api, stream), turns(Reply("I pay. ", PAYMENTS, "Two orders."), report))
    assert world.result == ("paid 4; paid 40", "stop", 30)
    assert (world.run.output, world.run.cost) == ("I pay. paid 4; paid 40", 30)
    assert [each.is_streamed for each in world.requests] == [stream == "always"] * 2


@pytest.mark.parametrize("indexes", ["equal", "none"])
def test_parallel_calls_without_their_own_indexes(compare, indexes):
    assert len(compare(paying("chat"), turns(Reply(calls=PAYMENTS, indexes=indexes), report)).effects) == 2


@each_api
@each_stream
@pytest.mark.parametrize(("text", "finish"), [("Half", "length"), ("Half", "content_filter"), ("", "blocked_prompt")])
def test_an_answer_that_the_provider_stops(compare, api, stream, text, finish):
    world = compare(paying(api, stream), turns(Reply(text, finish=finish)))
    assert (world.error, len(world.requests)) == (None, 1)


@pytest.mark.short
@pytest.mark.parametrize("api", ["chat", "responses", "google"])
def test_a_block_after_some_text(compare, api):
    reply = Reply("Half", finish="content_filter") if api == "google" else Reply("Half", refusal="I can't.")
    assert "filter" in compare(paying(api), turns(reply)).result


@each_api
@pytest.mark.parametrize(
    "fault",
    [
        pytest.param(Reply("The refund of 4", cut=True), id="cut", marks=pytest.mark.short),
        pytest.param(Reply("The refund of 4", cut=True, usage="repeated"), id="cut with usage"),
        pytest.param(Reply(calls=PAYMENTS, cut=True), id="cut calls"),
        pytest.param(Reply("The refund of 4", overloaded=True), id="error event"),
        pytest.param(HttpError(429), id="throttled"),
    ],
)
def test_an_outage_leaves_no_part_of_an_answer(run, provider, api, fault):
    provider.reset(lambda request: "All of it." if request.repeats else fault)
    ended = run(answering(durable(MODELS[api](provider))))
    assert (ended.output, ended.text, ended.result.attempts) == ("All of it.", "All of it.", 1)
    assert [each.repeats for each in provider.requests] == [0, 1]


# The oldest release imports httpx for this API, but does not install it.
@pytest.mark.recent
@pytest.mark.parametrize(
    ("fault", "attempts"),
    [
        pytest.param(Reply("The refund of 4", cut=True), 1, marks=pytest.mark.short),
        (Reply(cut=True), 1),
        (Reply("The refund of 4", finish="failed"), 2),
    ],
)
def test_only_a_cut_stream_of_the_interactions_api_uses_no_attempt(run, provider, fault, attempts):
    provider.reset(lambda request: "All of it." if request.repeats else fault)
    ended = run(answering(durable(interactions(provider))))
    assert (ended.output, ended.text, ended.result.attempts) == ("All of it.", "All of it.", attempts)


@each_stream
@pytest.mark.parametrize(("api", "reason"), [each[:2] for each in FAILURES])
@pytest.mark.parametrize("text", [pytest.param("Half", marks=pytest.mark.short), ""])
def test_a_reported_failure_is_no_result(run, provider, api, reason, text, stream):
    replies = iter([Reply(text, finish=reason), "All of it."])
    provider.reset(lambda request: next(replies))
    agent = Agent(MODELS[api](provider), output_type=str | None, capabilities=[AgentHubDurability(stream=stream)])
    ended = run(answering(agent))
    assert ended.output == "All of it."
    # Pydantic AI itself retries Anthropic's failure, so the streamed text stays, as after any `ModelRetry`.
    assert ended.text == ended.output or api == "anthropic"


def test_the_agent_itself_retries_a_reported_failure_without_output(run, provider):
    replies = iter([Reply(finish="MALFORMED_FUNCTION_CALL"), "Done."])
    provider.reset(lambda request: next(replies))
    assert run(answering(durable(MODELS["google"](provider))), max_attempts=1).output == "Done."


@each_api
def test_an_empty_stream_is_requested_again(run, provider, api):
    provider.reset(lambda request: "All of it." if request.repeats else Reply(cut=True))
    assert run(answering(durable(MODELS[api](provider)))).output == "All of it."


@each_api
def test_a_call_without_usage_fails_under_a_budget(run, provider, api):
    provider.reset(turns(Reply("Done.", usage=False)))
    assert "no usage" in run(answering(durable(MODELS[api](provider))), budget=100).result.error


@pytest.mark.parametrize(("estimate", "budget"), [(7, 100), (0, 0)])
def test_missing_usage_is_harmless_with_an_estimate_or_without_a_budget(run, provider, estimate, budget):
    provider.reset(turns(Reply("Done.", usage=False)))
    agent = Agent(MODELS["chat"](provider), capabilities=[AgentHubDurability(cost=lambda *_: estimate)])
    assert run(answering(agent), budget=budget).cost == estimate


@each_api
def test_a_model_that_thinks_for_ten_stall_timeouts_gets_its_answer(run, provider, api):
    provider.reset(lambda request: Reply("42", reasoning="Hm.", think_s=0.5) if request.repeats < 5 else HttpError(400))
    agent = Agent(MODELS[api](provider), capabilities=[AgentHubDurability(stall_timeout_s=0.05)])
    assert run(answering(agent)).output == "42"


@pytest.mark.parametrize("api", ["chat", "responses"])
def test_a_request_above_the_rate_limit_is_not_repeated(run, provider, api):
    message = "Request too large for mock on tokens per min (TPM): Limit 10, Requested 20."
    error = HttpError(429, code="rate_limit_exceeded", message=message)
    provider.reset(lambda request: "Done." if request.repeats else error)
    assert message in run(answering(durable(MODELS[api](provider)))).result.error


@pytest.mark.short
@pytest.mark.parametrize(
    ("reply", "expected"),
    [
        (HttpError(429, {"retry-after": "2"}), Diagnosis("outage", 2000)),
        (HttpError(400, code="ThrottlingException"), Diagnosis("outage")),
        (Reply("Half", overloaded=True), Diagnosis("outage")),
        (HttpError(400), Diagnosis("hopeless")),
        (HttpError(403, code="AccessDeniedException"), Diagnosis("other")),
    ],
)
def test_the_errors_of_botocore(provider, reply, expected):
    provider.reset(turns(reply))
    client = bedrock_client(provider)
    with pytest.raises(client.exceptions.ClientError) as caught:
        list(client.converse_stream(modelId="mock", messages=[])["stream"])
    assert diagnose(caught.value, 0) == expected
