"""Outages, broken streams, final errors and costs, with a real client of a provider."""

import sqlite3
from functools import partial

import mock_formats
import pytest
from httpx import ReadTimeout
from langchain.agents import create_agent
from langchain.agents import middleware as mw
from langchain.agents.structured_output import ProviderStrategy
from langgraph.checkpoint.memory import InMemorySaver
from mock_formats import CHAT_USAGE, chat_events
from mock_provider import Call, HttpError, Reply, turns
from plain_or_durable import chat, echo, last_text
from pydantic import BaseModel
from scripted import asking, run

from agenthub import Retry, RetryLater
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langgraph import run_turn

RETRY = {"step_retry": Retry(max_attempts=2, backoff_s=0)}
all_kinds = pytest.mark.parametrize("kind", ["invoke", "ainvoke", "run_turn"])


def handler_of(kind, model, tools=(), middleware=(), **options):
    if kind == "run_turn":
        graph = create_agent(model, tools, middleware=middleware, checkpointer=InMemorySaver())
    else:
        graph = create_agent(model, tools, middleware=durable(middleware, **options))

    async def handler(task, job):
        return last_text(
            await (run_turn(graph, asking(), **options) if kind == "run_turn" else graph.ainvoke(asking()))
        )

    return (lambda task, job: last_text(graph.invoke(asking()))) if kind == "invoke" else handler


@all_kinds
@pytest.mark.parametrize("responses", [False, True])
def test_an_outage_uses_no_attempt_and_leaves_no_text(hub, provider, kind, responses):
    replies = [HttpError(503), Reply("Half an", cut=True), Reply("Half", stall=True), "An answer."]
    provider.reset(lambda request: replies[min(request.repeats, 3)])
    handler = handler_of(kind, chat(provider, use_responses_api=responses), stall_timeout_s=0.5)
    outcome = run(hub, handler, defaults=RETRY, max_attempts=2)
    assert (outcome.value, outcome.text, outcome.result.attempts) == ("An answer.", "An answer.", 1)


@all_kinds
def test_readers_drop_the_text_of_a_try_that_middleware_repeats(hub, provider, kind):
    provider.reset(lambda request: "An answer." if request.repeats else Reply("Half an", cut=True))
    handler = handler_of(kind, chat(provider), middleware=[mw.ModelRetryMiddleware(initial_delay=0)])
    outcome = run(hub, handler, max_attempts=1)
    assert outcome.value == "An answer."
    assert outcome.text == "An answer."
    assert len(provider.requests) == 2
    assert outcome.cost == 15


@all_kinds
@pytest.mark.parametrize("is_agent", [False, True])
def test_the_outage_of_a_model_in_a_tool_uses_no_attempt(hub, provider, kind, is_agent):
    def consult() -> str:
        """Consults."""
        model = chat(provider, "expert")
        return (
            last_text(create_agent(model, middleware=durable()).invoke(asking()))
            if is_agent
            else model.invoke("?").text
        )

    main = turns(Call("consult"), echo)
    provider.reset(lambda each: main(each) if each.tools else "Yes." if each.repeats > 1 else HttpError(429))
    outcome = run(hub, handler_of(kind, chat(provider), [consult]), defaults=RETRY, max_attempts=2)
    assert (outcome.value, outcome.result.attempts) == ("Yes.", 1)


@all_kinds
def test_the_error_of_a_tool_is_no_outage(hub, provider, kind):
    def mail() -> str:
        """Mails."""
        raise ConnectionError

    provider.reset(turns(Call("mail")))
    result = run(hub, handler_of(kind, chat(provider), [mail]), max_attempts=2).result
    assert (result.outcome, result.attempts) == ("failed", 2)


@all_kinds
def test_a_hopeless_request_is_not_repeated(hub, provider, kind):
    provider.reset(turns(HttpError(400)))
    result = run(hub, handler_of(kind, chat(provider)), defaults=RETRY).result
    assert result.outcome == "failed"
    assert len(provider.requests) == 1


@all_kinds
def test_an_exceeded_limit_is_not_retried(hub, provider, kind):
    limit = mw.ModelCallLimitMiddleware(run_limit=0, exit_behavior="error")
    result = run(hub, handler_of(kind, chat(provider), middleware=[limit])).result
    assert "ModelCallLimitExceededError" in result.error
    assert result.attempts == 1


@all_kinds
@pytest.mark.parametrize("is_whole", [False, True])
def test_a_stream_without_a_finish_reason_must_end_with_only_its_usage(hub, provider, monkeypatch, kind, is_whole):
    def events(_, *arguments):
        *chunks, _, usage = chat_events(Reply("done"), *arguments)
        return [*chunks, usage] if is_whole else [each | {"usage": CHAT_USAGE} for each in [*chunks, chunks[0]]]

    monkeypatch.setattr(mock_formats, "chat_events", events)
    provider.reset(turns(Reply(cut=True)))
    report = mw.ModelRetryMiddleware(max_retries=0, on_failure=str)
    outcome = run(hub, handler_of(kind, chat(provider), middleware=[report]))
    assert outcome.value.endswith("done" if is_whole else "set `disable_streaming=True`")
    assert outcome.text == outcome.value


@all_kinds
def test_a_stream_may_end_with_only_its_last_line(hub, provider, kind):
    provider.reset(lambda request: Reply("Whole", cut=True, done=True) if request.repeats else Reply("Half", cut=True))
    retry = mw.ModelRetryMiddleware(max_retries=1, initial_delay=0, on_failure=str)
    assert run(hub, handler_of(kind, chat(provider), middleware=[retry])).value == "Whole"


class ModerationError(Exception):
    def __init__(self, status_code):
        self.status_code = status_code


@pytest.mark.parametrize("is_turn", [False, True])
@pytest.mark.parametrize(
    ("error", "outcome"),
    [(each, "failed") for each in (ValueError, OSError, PermissionError, partial(ModerationError, 403))]
    + [
        (each, "succeeded")
        for each in (
            ConnectionError,
            partial(RetryLater, 0.001),
            partial(ModerationError, 503),
            partial(ReadTimeout, ""),
        )
    ],
)
def test_a_guardrail_is_asked_again_after_a_failure_but_not_after_a_verdict(hub, provider, is_turn, error, outcome):
    @mw.before_agent
    def guard(state, runtime):
        if errors:
            raise errors.pop()()

    errors, (kind, middleware) = [error], ("run_turn", durable([guard])) if is_turn else ("invoke", [guard])
    handler = handler_of(kind, chat(provider), middleware=middleware)
    assert run(hub, handler, defaults=RETRY).result.outcome == outcome


def test_a_hook_is_retried_after_an_error_of_native_code(hub, provider, tmp_path):
    @mw.before_agent
    def load(state, runtime):
        sqlite3.connect(paths.pop()).close()

    paths = [":memory:", tmp_path / "missing" / "database"]
    assert run(hub, handler_of("invoke", chat(provider), middleware=[load])).value == "done"


def test_an_invalid_response_is_requested_again(hub, provider):
    class Score(BaseModel):
        value: int

    provider.reset(lambda request: '{"value": 3}' if request.repeats else "three")
    agent = create_agent(chat(provider), response_format=ProviderStrategy(Score), middleware=durable())
    assert run(hub, lambda task, job: agent.invoke(asking())["structured_response"].value).value == 3


@all_kinds
def test_the_cost_function_also_prices_the_agents_in_tools(hub, provider, kind):
    def consult() -> str:
        """Consults."""
        return last_text(create_agent(chat(provider, "expert"), middleware=durable()).invoke(asking()))

    def cost(model, usage):
        return usage.output_tokens * {"main": 0.1, "expert": 100}[model]

    provider.reset(lambda request: Call("consult") if request.tools and not request.turn else "Yes.")
    assert run(hub, handler_of(kind, chat(provider), [consult], cost=cost)).cost == 502
