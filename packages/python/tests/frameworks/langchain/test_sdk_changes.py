"""A release of LangChain or LangGraph that has changed a private name makes no silent difference."""

import functools

import pytest
from langchain.agents import create_agent
from langchain.agents import middleware as mw
from langchain_core.language_models import BaseChatModel
from langchain_core.tools import tool
from langchain_core.tracers import event_stream, log_stream
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.pregel import _algo
from langgraph.pregel._loop import PregelLoop
from renaming import rename_constant
from scripted import asking, call, model_of, reply, run

from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langgraph import run_turn

pytestmark = pytest.mark.short


def turn_of(model, **options):
    async def handler(task, job):
        await run_turn(create_agent(model, checkpointer=InMemorySaver(), **options), asking())

    return handler


def invocation_of(model, middleware=(), tools=()):
    async def handler(task, job):
        await create_agent(model, tools, middleware=durable(middleware)).ainvoke(asking())

    return handler


def assert_refused(outcome, name):
    assert f"the adapter needs `{name}`" in outcome.result.error
    assert outcome.result.attempts == 1


@pytest.mark.parametrize(
    "name", ["__pregel_send", "__pregel_scratchpad", "__interrupt__", "__error__", "__resume__", "__no_writes__"]
)
def test_a_turn_needs_the_keys_of_langgraph(hub, monkeypatch, name):
    rename_constant(monkeypatch, "langgraph", name)
    assert_refused(run(hub, turn_of(model := model_of(reply("Hi.")))), name)
    assert model.prompts == []


@pytest.mark.parametrize(
    ("owner", "name"),
    [(PregelLoop, "_first"), (PregelLoop, "_put_checkpoint"), (PregelLoop, "put_writes"), (_algo, "_scratchpad")],
)
def test_a_turn_needs_the_functions_of_the_loop(hub, monkeypatch, owner, name):
    monkeypatch.delattr(owner, name)
    assert_refused(run(hub, turn_of(model_of(reply("Hi.")))), name)


def test_a_turn_needs_the_tasks_of_the_loop(hub, monkeypatch):
    monkeypatch.delitem(PregelLoop.__annotations__, "tasks")
    assert_refused(run(hub, turn_of(model_of(reply("Hi.")))), "tasks")


@pytest.mark.parametrize("handler_of", [turn_of, invocation_of])
def test_a_model_call_needs_the_method_with_the_cache(hub, monkeypatch, handler_of):
    monkeypatch.delattr(BaseChatModel, "_agenerate_with_cache")
    assert_refused(run(hub, handler_of(model_of(reply("Hi.")))), "_agenerate_with_cache")


@pytest.mark.parametrize(
    ("module", "name"), [(event_stream, "_AstreamEventsCallbackHandler"), (log_stream, "LogStreamCallbackHandler")]
)
def test_a_model_call_needs_the_handlers_of_event_streams(hub, monkeypatch, module, name):
    monkeypatch.delattr(module, name)
    assert_refused(run(hub, invocation_of(model_of(reply("Hi.")))), name)


@pytest.mark.parametrize("name", ["__pregel_read", "__pregel_send"])
@pytest.mark.parametrize("return_direct", [True, False])
def test_only_an_approval_with_return_direct_needs_the_keys_of_a_task(hub, monkeypatch, name, return_direct):
    @tool(return_direct=return_direct)
    def pay() -> str:
        """Pays."""
        effects.append("paid")
        return "paid"

    effects, model = [], model_of(reply("", call("pay")), reply("Done."))
    rename_constant(monkeypatch, "langgraph", name)
    outcome = run(hub, invocation_of(model, [mw.HumanInTheLoopMiddleware({"pay": True})], [pay]))
    if return_direct:
        assert_refused(outcome, name)
    assert (outcome.result.outcome, effects) == (("failed", []) if return_direct else ("succeeded", ["paid"]))


@pytest.mark.parametrize("handler_of", [turn_of, invocation_of])
def test_no_reasoning_is_emitted_without_the_rule_of_a_redaction(hub, monkeypatch, handler_of):
    initialize = mw.PIIMiddleware.__init__

    def with_other_factory(middleware, *args, **options):
        initialize(middleware, *args, **options)
        middleware.transformers = [
            functools.partial(lambda *given, f=each: f(*given)) for each in middleware.transformers
        ]

    monkeypatch.setattr(mw.PIIMiddleware, "__init__", with_other_factory)
    model, redaction = model_of(reply("Hi.")), mw.PIIMiddleware("email", apply_to_output=True)
    outcome = run(hub, handler_of(model, middleware=[redaction]), output="parts")
    assert_refused(outcome, "PIIMiddleware.transformers")
    assert "Hmm." not in "".join(outcome.chunks)
