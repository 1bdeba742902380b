"""Agents and graphs with the real clients of four providers."""

import boto3
import deepagents
import pytest
from botocore.config import Config
from langchain.agents import create_agent
from langchain.agents import middleware as mw
from langchain_anthropic import ChatAnthropic
from langchain_aws import ChatBedrockConverse
from langchain_core.caches import InMemoryCache
from langchain_google_genai import ChatGoogleGenerativeAI
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, MessagesState, StateGraph
from mock_provider import Call, HttpError, Reply, turns
from mock_vendors import Google
from plain_or_durable import TLS, chat, last_text
from provider_suite import ANSWER, ProviderSuite, all_apis, refund_of
from scripted import asking, run

from agenthub.frameworks.deepagents import create_deep_agent
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langgraph import run_turn

AWS = boto3.Session(aws_access_key_id="unused", aws_secret_access_key="unused", region_name="us-east-1")


def model_of(world, api):
    local = {"base_url": world.origin, "api_key": "unused"}
    if api == "anthropic":
        return ChatAnthropic(model="main", max_retries=0, **local)
    if api in ("google", "interactions"):
        local |= {"client_args": {"verify": TLS}} | ({"use_interactions_api": True} if api == "interactions" else {})
        return ChatGoogleGenerativeAI(model="main", vertexai=False, max_retries=1, **local)
    if api == "bedrock":
        config = Config(retries={"total_max_attempts": 1})
        client = AWS.client("bedrock-runtime", endpoint_url=world.origin, config=config)
        return ChatBedrockConverse(model="amazon.nova-pro-v1:0", client=client, bedrock_client=client)
    return chat(world, use_responses_api=api == "responses", stream_usage=None)


def guardrail(check, has_step):
    @mw.before_model
    def before(state, runtime):
        check()

    @mw.wrap_model_call
    async def around(request, handler):
        check()
        return await handler(request)

    return before if has_step else around


class TestProviders(ProviderSuite):
    @pytest.fixture(params=["ainvoke", "run_turn"])
    def program(self, request):
        async def program(world, api, guard=None, **options):
            model, tools, hooks = model_of(world, api), [refund_of(world)], [guardrail(*guard)] if guard else []
            if world.durable and request.param == "run_turn":
                saver = world.store.setdefault("checkpoints", InMemorySaver())
                graph = create_agent(model, tools, middleware=hooks and durable(hooks), checkpointer=saver)
                state = await run_turn(graph, asking(), **options)
            else:
                middleware = durable(hooks, **options) if world.durable else hooks
                state = await create_agent(model, tools, middleware=middleware).ainvoke(asking())
            last = state["messages"][-1]
            refusals = [each.get("refusal") for each in last.content_blocks if each["type"] == "refusal"]
            invalid = [each["args"] for each in last.invalid_tool_calls]
            return [last_text(state), last.response_metadata.get("normalized_finish_reason"), refusals, invalid]

        return program

    def test_a_cut_stream_of_the_interactions_api_uses_no_attempt(self, task):
        seen = task("interactions", lambda request: ANSWER if request.repeats else Reply("The refund of 4", cut=True))
        assert (seen.output, seen.ended.attempts) == (ANSWER, 1), seen.ended.error


@all_apis
def test_a_deep_agent_and_its_sub_agent_send_the_same_requests(compare, api):
    async def program(world):
        model = model_of(world, api)
        agent = create_deep_agent(model, stream="auto") if world.durable else deepagents.create_deep_agent(model)
        return last_text(await agent.ainvoke(asking()))

    main = turns(Call("task", {"description": "Look.", "subagent_type": "general-purpose"}), ANSWER)
    seen = compare(program, lambda each: main(each) if "task" in each.tools else "Seen.")
    assert seen.run.output == ANSWER
    assert [each.is_streamed for each in seen.requests] == [False] * 3


def test_a_cut_stream_is_not_cached(hub, provider):
    provider.reset(lambda request: ANSWER if request.repeats else Reply("The refund of 4", cut=True))
    agent = create_agent(chat(provider, cache=InMemoryCache()), middleware=durable())
    assert run(hub, lambda task, job: last_text(agent.invoke(asking()))).value == ANSWER


@pytest.mark.short
@pytest.mark.parametrize("stream", ["always", "auto"])
def test_a_reported_failure_is_not_cached(hub, provider, stream):
    provider.reset(lambda request: ANSWER if request.repeats else Reply("The refund of 4", finish="abort"))
    agent = create_agent(chat(provider, cache=InMemoryCache()), middleware=durable(stream=stream))
    assert [run(hub, lambda task, job: last_text(agent.invoke(asking()))).value for _ in "12"] == [ANSWER] * 2
    assert len(provider.requests) == 2


def test_the_only_usage_of_a_gemini_stream_replaces_the_finish_reason(hub, provider, monkeypatch):
    def events(*arguments):
        *chunks, last = original(*arguments)
        return [*({"candidates": each["candidates"]} for each in chunks), last]

    original = Google.events
    monkeypatch.setattr(Google, "events", events)
    provider.reset(lambda request: "Again." if request.repeats else Reply(ANSWER, finish=None))
    agent = create_agent(model_of(provider, "google"), middleware=durable())
    assert run(hub, lambda task, job: last_text(agent.invoke(asking()))).value == ANSWER


def turn_with(node, **options):
    graph = StateGraph(MessagesState).add_node("node", node).add_edge(START, "node").compile(InMemorySaver())

    async def handler(task, job):
        return last_text(await run_turn(graph, asking(), **options))

    return handler


@pytest.mark.parametrize("stream", ["always", "auto"])
def test_a_fallback_replaces_the_text_of_a_reported_failure(hub, provider, stream):
    provider.reset(lambda request: ANSWER if request.repeats else Reply("The refund of 4", finish="abort"))
    model = chat(provider).with_fallbacks([chat(provider)])
    seen = run(hub, turn_with(lambda state: {"messages": [model.invoke("Hello")]}, stream=stream))
    assert (seen.value, seen.text) == (ANSWER, ANSWER)


@pytest.mark.short
@pytest.mark.parametrize("is_async", [False, True])
def test_a_turn_works_with_a_server_that_refuses_stream_options(hub, provider, is_async):
    async def node(state):
        return {"messages": [await model.ainvoke("Hello")]}

    model, refusal = chat(provider, stream_usage=None), HttpError(422, message="Unknown field stream_options")
    provider.reset(lambda request: refusal if "stream_options" in request.body else ANSWER)
    seen = run(hub, turn_with(node if is_async else lambda state: {"messages": [model.invoke("Hello")]}))
    assert (seen.value, seen.text) == (ANSWER, ANSWER)


@pytest.mark.short
def test_a_cost_function_may_rely_on_the_raw_usage(hub, provider):
    provider.reset(turns(Reply(ANSWER, usage=False)))
    agent = create_agent(chat(provider), middleware=durable(cost=lambda _, usage: usage.raw["total_tokens"]))
    assert run(hub, lambda task, job: last_text(agent.invoke(asking()))).value == ANSWER


def test_a_node_gets_the_tokens_of_its_own_stream(hub, provider):
    async def node(state):
        events = create_agent(chat(provider)).astream(state, stream_mode="messages", subgraphs=True)
        return {"messages": ["|".join([chunk.text async for _, (chunk, _) in events if chunk.text])]}

    async def handler(task, job):
        graph = StateGraph(MessagesState).add_node(node).add_edge(START, "node").compile(InMemorySaver())
        return last_text(await run_turn(graph, asking(), output="none"))

    provider.reset(turns("One two"))
    assert run(hub, handler, output=None).value == "One| two"


def test_the_error_of_a_tool_is_not_that_of_the_hook_around_it(hub, provider):
    def look() -> str:
        """Looks."""
        return str(1 / divisors.pop())

    @mw.wrap_tool_call
    def around(request, handler):
        return handler(request)

    divisors = [1, 0]
    provider.reset(turns(Call("look"), ANSWER))
    agent = create_agent(chat(provider), [look], middleware=durable([around]))
    assert run(hub, lambda task, job: last_text(agent.invoke(asking()))).value == ANSWER
