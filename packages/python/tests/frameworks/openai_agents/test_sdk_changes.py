"""A version of the SDK that has changed a private or experimental name makes no silent difference."""

import sys
from types import SimpleNamespace

import agents
import openai
import pytest
from agents.extensions.models import any_llm_model
from mock_provider import FORMATS, Call, Reply, turns
from programs import agent_of, by_agent, output_of, report
from renaming import renamed_class

from agenthub.frameworks.openai_agents import Runner
from agenthub.frameworks.openai_agents._finish_reasons import observe_openai_client, require_native_reason

Chat = agents.OpenAIChatCompletionsModel
stream_response = Chat.stream_response
MODEL = by_agent(a=turns(Call("b", {"input": "Go."}), report), b=turns("Done."))


@pytest.mark.parametrize(
    ("name", "owner", "attribute", "replacement"),
    [
        ("set_default_agent_runner", agents.run, "set_default_agent_runner", None),
        ("_last_agent", agents.RunResult, "last_agent", property(lambda self: self._last_agent_ref())),
        ("_agent_ref", agents.Handoff, "_agent_ref", property(lambda _: None, lambda *_: None)),
        pytest.param(
            "_agents_control", agents.Model, "with_turn_decision", lambda event, **_: event, marks=pytest.mark.recent
        ),
        ("_agents_sdk_raw_usage", agents.usage, "_RAW_USAGE_ATTRIBUTE", "_renamed"),
        ("_fetch_response", Chat, "_fetch_response", None),
        ("_fetch_response", Chat, "stream_response", lambda self, **request: stream_response(self.wrapped, **request)),
    ],
)
def test_a_changed_name_fails_the_task_at_once(run, provider, monkeypatch, name, owner, attribute, replacement):
    async def handler():
        other = agent_of(provider, "b", chat=True, model_settings=agents.ModelSettings(preserve_raw_usage=True))
        agent = agent_of(provider, tools=[other.as_tool("b", "")], handoffs=[agents.handoff(other)])
        return (await Runner.run(agent, "Hello")).final_output

    provider.reset(by_agent(a=turns(Call("b", {"input": "Go."}), Call("transfer_to_b")), b=lambda _: "Done."))
    if replacement:
        monkeypatch.setattr(owner, attribute, replacement)
    else:
        monkeypatch.delattr(owner, attribute)
    stream = run(handler)
    assert f"the adapter needs `{name}`" in stream.output
    assert stream.result.attempts == 1


@pytest.mark.parametrize("name", ["_configured_tools", "_local_tools", "_all_mcp_servers"])
def test_an_agent_without_a_method_that_reads_its_tools_fails_the_task(run, provider, monkeypatch, name):
    agent = agent_of(provider)
    # An SDK without skills has none of these methods.
    monkeypatch.setattr(agents, "Skill", getattr(agents, "Skill", object), raising=False)
    for each in "_configured_tools", "_local_tools", "_all_mcp_servers":
        monkeypatch.setattr(agents.AgentBase, each, getattr(agents.AgentBase, each, list), raising=False)
    monkeypatch.delattr(agents.AgentBase, name)
    ended = run(answering(agent))
    assert f"the adapter needs `{name}`" in ended.output
    assert (ended.result.attempts, provider.requests) == (1, [])


@pytest.mark.parametrize("field", ["instructions", "tools"])
@pytest.mark.parametrize("is_first", [True, False])
def test_an_agent_with_lazy_values_fails_the_task(run, provider, field, is_first):
    if hasattr(agents, "lazy"):
        lazy = agent_of(provider, "b", **{field: [agents.lazy(list)] if field == "tools" else agents.lazy(str)})
    else:
        lazy = agent_of(provider, "b")
        lazy._lazy_config = SimpleNamespace(fields=[field])
    provider.reset(turns(Call("transfer_to_b")))
    ended = run(answering(lazy if is_first else agent_of(provider, handoffs=[agents.handoff(lazy)])))
    assert "the lazy values of the agent 'b' can't be recorded" in ended.output
    assert ended.result.attempts == 1


def answering(agent, **options):
    async def handler():
        return (await Runner.run(agent, "Hello", **options)).final_output

    return handler


@pytest.mark.parametrize(
    ("stream", "chat", "reason"),
    [
        pytest.param("always", True, "error", marks=pytest.mark.short),
        ("auto", True, "error"),
        ("always", False, "cancelled"),
    ],
)
def test_a_client_that_bypasses_its_private_method_fails_the_task(run, provider, monkeypatch, stream, chat, reason):
    observe_openai_client()
    monkeypatch.setattr(openai.AsyncOpenAI, "_process_response_data", openai.OpenAI._process_response_data)
    provider.reset(turns(Reply("Half", finish=reason)))
    ended = run(answering(agent_of(provider, chat=chat), stream=stream))
    assert f"the adapter needs `_process_response_data`, which openai {openai.__version__}" in ended.output
    assert ended.result.attempts == 1


def test_a_stream_without_data_is_no_change_of_the_client(run, provider, monkeypatch):
    monkeypatch.setattr(FORMATS["/chat/completions"], "events", lambda *_: ["[DONE]"])
    assert run(answering(agent_of(provider, chat=True), requires_finish_reason=False)).result.outcome == "succeeded"


def test_a_client_without_its_private_method_fails_the_task_at_once(run, provider, monkeypatch):
    for kind in openai.AsyncOpenAI.__mro__:
        if "_process_response_data" in vars(kind):
            monkeypatch.delattr(kind, "_process_response_data")
    ended = run(answering(agent_of(provider)))
    assert "the adapter needs `_process_response_data`" in ended.output
    assert (ended.result.attempts, provider.requests) == (1, [])


@pytest.mark.parametrize("keeps_alias", [False, True])
def test_a_renamed_class_of_a_model_lets_no_cut_stream_pass(run, provider, keeps_alias):
    agent = agent_of(provider)
    agent.model = any_llm_model.AnyLLMModel("gemini/main", provider.origin, "unused", api="chat_completions")
    provider.reset(lambda request: "All of it." if request.repeats else Reply("Half", cut=True))
    with renamed_class(any_llm_model, "AnyLLMModel", keeps_alias=keeps_alias):
        assert ("All of it." if keeps_alias else "the adapter needs `AnyLLMModel`") in run(answering(agent)).output


def test_a_rejected_response_without_its_usage_fails_the_task(run, provider, monkeypatch):
    monkeypatch.setattr(agents.ModelBehaviorError, "_terminal_usage", property(fset=lambda *_: None))
    provider.reset(turns(Reply(finish="length")))
    ended = run(answering(agent_of(provider, chat=True), stream="auto"))
    assert "the adapter needs `_terminal_usage`" in ended.output


def test_an_agent_tool_that_bypasses_the_default_runner_fails_the_task(compare, monkeypatch):
    async def program(world):
        return await output_of(world, agent_of(world, tools=[agent_of(world, "b").as_tool("b", "")]))

    monkeypatch.setattr(agents.run, "Runner", agents.run.AgentRunner())
    compare(program, MODEL, stops="has run without steps")


@pytest.mark.parametrize(
    ("reason", "fields", "is_refused"),
    [("stop", {"native_finish_reason": "error"}, False), ("error", None, False), ("stop", {"renamed": "error"}, True)],
)
def test_litellm_must_keep_the_reason_of_a_failure(run, monkeypatch, reason, fields, is_refused):
    class Choices(SimpleNamespace):
        def __init__(self, finish_reason):
            super().__init__(finish_reason=reason, provider_specific_fields=fields)

    async def handler():
        require_native_reason()
        return "accepted"

    monkeypatch.setitem(sys.modules, "litellm", SimpleNamespace(Choices=Choices))
    assert ("the adapter needs `native_finish_reason`" if is_refused else "accepted") in run(handler).output
