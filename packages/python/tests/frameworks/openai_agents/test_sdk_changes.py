"""A version of the SDK that has changed a private or experimental name makes no silent difference."""

import agents
import pytest
from mock_provider import Call, turns
from programs import agent_of, by_agent, output_of, report

from agenthub.frameworks.openai_agents import Runner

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


def test_an_agent_tool_that_bypasses_the_default_runner_fails_the_task(compare, monkeypatch):
    async def program(world):
        return await output_of(world, agent_of(world, tools=[agent_of(world, "b").as_tool("b", "")]))

    monkeypatch.setattr(agents.run, "Runner", agents.run.AgentRunner())
    compare(program, MODEL, stops="has run without steps")
