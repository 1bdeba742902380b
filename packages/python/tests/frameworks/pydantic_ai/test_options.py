"""The option `stream`, and the errors of hooks."""

import json

import pytest
from mock_provider import Call, Reply, turns
from programs import model_of
from pydantic_ai import Agent, Tool
from pydantic_ai.capabilities import Hooks
from scripted import Script, answering, call, durable, failing

from agenthub import Retry
from agenthub.frameworks.pydantic_ai import AgentHubDurability

TURN = {"id": f"chat-{'a' * 32}-{'b' * 32}"}


@pytest.mark.parametrize(
    ("options", "fields", "streams"),
    [
        ({}, {}, False),
        ({}, TURN, False),
        ({}, {"headers": {"agenthub-output": "parts"}}, False),
        ({"stream": "always"}, {}, False),
        ({"output": "text"}, {}, True),
        ({"output": "text", "stream": "always"}, {}, True),
        ({"output": "text", "stream": "auto"}, {}, False),
        ({"output": "text", "stream": "auto"}, TURN, True),
        ({"stream": "always", "output": "none"}, {}, False),
    ],
)
def test_when_a_request_streams(run, provider, options, fields, streams):
    agent = Agent(model_of(provider), capabilities=[AgentHubDurability(**options)])
    ended = run(answering(agent), output=None, **fields)
    assert (ended.output, ended.text) == ("done", "done" if options.get("output") == "text" else "")
    assert [each.is_streamed for each in provider.requests] == [streams]


@pytest.mark.parametrize("value", [False, True])
def test_a_boolean_is_refused_for_stream(value):
    with pytest.raises(ValueError, match=f"`stream={value}` was removed, because it is the default; remove the"):
        AgentHubDurability(stream=value)


def test_the_option_hook_errors_is_refused():
    with pytest.raises(TypeError, match="`hook_errors` was removed"):
        AgentHubDurability(hook_errors="final")


def test_an_unknown_option_is_refused():
    with pytest.raises(TypeError, match=r"AgentHubDurability\(\) got an unexpected keyword argument 'outptu'"):
        AgentHubDurability(outptu="text")


@pytest.mark.parametrize("values", [("always", "auto"), ("auto", "always")])
def test_a_journal_continues_with_the_other_value_of_stream(run, provider, values):
    async def handler(task, job):
        durability = AgentHubDurability(stream=values[job.attempt - 1])
        await Agent(model_of(provider), tools=[fail], capabilities=[durability]).run("Hello")

    fail = failing(ValueError())
    provider.reset(turns(Reply("I try. ", [Call("fail")]), "All done."))
    assert run(handler).text == "I try. All done."
    assert [each.is_streamed for each in provider.requests] == [each == "always" for each in values]


HOOKS = "before_run", "before_model_request", "after_model_request", "before_tool_execute", "after_run"


def guarded(place, check):
    async def hook(ctx, value=None, *, response=None, args=None, result=None, **_):
        await check()
        return value or response or result or args

    def note():
        pass

    hooks = [Hooks(**{place: hook})] if place in HOOKS else []
    tool = Tool(note, args_validator=hook if place == "arguments" else None)
    model = Script([call("note", "a")], ["Done."])
    agent = Agent(model, tools=[tool], capabilities=[*hooks, AgentHubDurability()])
    if place == "validator":
        agent.output_validator(hook)
    return agent


@pytest.mark.short
@pytest.mark.parametrize("place", [*HOOKS, "arguments", "validator"])
def test_a_refusal_from_another_module_is_final(run, place):
    result = run(answering(guarded(place, failing(ValueError("refused"))))).result
    assert result.outcome == "failed"
    assert result.attempts == 1
    assert "refused" in result.error


@pytest.mark.usefixtures("version_1")
@pytest.mark.parametrize("place", [*HOOKS, "validator"])
@pytest.mark.parametrize(("error", "outcome"), [(ValueError, "failed"), (ConnectionError, "succeeded")])
def test_in_replay_version_1_a_hook_is_no_step_but_its_refusal_is_final(run, place, error, outcome):
    ended = run(answering(guarded(place, failing(error()))))
    assert (ended.result.outcome, set(ended.labels()) - {"model", "tool:note a"}) == (outcome, set())


def test_a_step_does_not_retry_a_refusal(run):
    agent = guarded("validator", failing(ValueError("refused")))
    result = run(answering(agent), defaults={"step_retry": Retry(backoff_s=0)}).result
    assert (result.outcome, result.attempts) == ("failed", 1)


@pytest.mark.parametrize(
    ("error", "outcome"),
    [
        (TimeoutError(), "succeeded"),
        (type("Busy", (Exception,), {"status_code": 503})(), "succeeded"),
        (PermissionError(), "failed"),
        (ValueError(json.dumps({"type": "server_error"})), "failed"),
    ],
    ids=repr,
)
def test_only_a_transient_class_is_retried(run, error, outcome):
    agent = guarded("before_model_request", failing(error))
    assert run(answering(agent)).result.outcome == outcome


def test_the_error_of_a_tool_is_no_refusal(run):
    agent = durable(Script([call("fail", "a")], ["Done."]), tools=[failing(ValueError())])
    assert run(answering(agent)).output == "Done."


def test_the_refusal_of_an_agent_in_a_tool_is_final(run):
    async def delegate():
        await inner.run("Inner")

    inner = guarded("before_model_request", failing(ValueError("refused")))
    model = Script([call("delegate", "a")], ["Done."])
    agent = Agent(model, tools=[delegate], capabilities=[AgentHubDurability()])
    assert "refused" in run(answering(agent)).result.error


def test_a_hooks_own_refusal_for_a_missing_file_is_final(run, tmp_path):
    async def require_consent(ctx):
        try:
            (tmp_path / "consent").stat()
        except FileNotFoundError:
            raise ValueError("refused") from None

    result = run(answering(durable(Script(["Done."]), Hooks(before_run=require_consent)))).result
    assert (result.outcome, result.attempts) == ("failed", 1)
