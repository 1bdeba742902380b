"""What an adapter must do with the real client of each provider. The program without the adapter is the oracle."""

import asyncio
import itertools
import logging
from functools import partial

import differential
import openai
import pytest
from mock_provider import FAILURES, Call, HttpError, Reply, turns
from waiting import TIMEOUT_S

from agenthub import Hub, LogFilter

APIS = "chat", "responses", "anthropic", "google", "bedrock"
ANSWER = "The refund of 400 euros."
REFUNDS = [Call("refund", {"euros": 400}), Call("refund", {"euros": 7})]
CHAT_TURN = f"chat-{'a' * 32}-{'b' * 32}"
OUTAGES = {
    "cut": Reply("The refund of 4", cut=True),
    "overloaded": Reply("The refund of 4", overloaded=True),
    "throttled": HttpError(429),
}
SHORT_OUTAGES = ("anthropic", "overloaded"), ("google", "cut"), ("bedrock", "throttled")
all_apis = pytest.mark.parametrize("api", APIS)


def refund_of(world):
    def refund(euros: int) -> str:
        """Refunds."""
        world.effect(euros)
        return f"refunded {euros}"

    return refund


class ProviderSuite:
    """Needs the fixture `program`: an async function of a world, an API, a `guard` and the adapter's options.

    Its agent has the tool `refund_of(world)`. Its result is a list that begins with the answer.
    """

    @pytest.fixture
    def task(self, address, mailbox, provider, program):
        """Runs the program in a handler that catches nothing, on a broker that waits in outages. Returns the world."""

        async def run(api, model, *, fields=None, **options):
            async def handler(task, job):
                world.result = await program(world, api, **options)

            provider.reset(model)
            world = differential.World(provider, None, durable=True)
            async with Hub(address) as hub, asyncio.timeout(TIMEOUT_S):
                hub.work(mailbox, differential.with_output(handler, None if "output" in options else "text"))
                stream = hub.stream(mailbox, backoff_ms=1, max_attempts=2, **fields or {})
                async for _ in stream:
                    pass
                ended = await hub.get_task(mailbox, stream.id, include_history=True)
            world.ended, world.output = stream.result, stream.text()
            world.warnings = [each.message for each in ended.replay_warnings]
            return world

        return lambda *args, **options: asyncio.run(run(*args, **options))

    @all_apis
    @pytest.mark.parametrize("stream", ["always", "auto"])
    def test_parallel_calls_survive_crashes(self, compare, program, api, stream):
        seen = compare(partial(program, api=api, stream=stream), turns(REFUNDS, ANSWER), normalize=without_status)
        assert (sorted(seen.effects), seen.run.output) == ([(7,), (400,)], ANSWER)
        assert [each.is_streamed for each in seen.requests] == [stream == "always"] * 2
        assert sum(each.cost or 0 for each in seen.run.steps) == 30

    @pytest.mark.short
    def test_an_outage_is_logged_and_the_lines_of_a_tool_name_its_task(self, task, mailbox, caplog, monkeypatch):
        caplog.set_level(logging.INFO)
        monkeypatch.setattr(caplog.handler, "filters", [LogFilter()])
        monkeypatch.setattr(differential.World, "effect", lambda *_: logging.getLogger("tool").info("refunding"))
        model = turns(REFUNDS, ANSWER)
        task("chat", lambda request: model(request) if request.repeats else Reply("The", cut=True))
        assert [each.mailbox for each in caplog.records if each.name == "tool"] == [mailbox] * 2
        assert caplog.text.count("has met an outage") == 2
        assert not [each for each in caplog.records if each.name == "agenthub" and each.levelno >= logging.ERROR]

    @pytest.mark.parametrize("indexes", [pytest.param("equal", marks=pytest.mark.short), "none"])
    def test_parallel_calls_need_no_indexes(self, task, indexes):
        assert sorted(task("chat", turns(Reply(calls=REFUNDS, indexes=indexes), ANSWER)).effects) == [(7,), (400,)]

    @pytest.mark.short
    def test_a_client_without_the_private_iterator_fails_the_task_at_once(self, task, monkeypatch):
        def read(stream):
            return stream.__stream__()

        monkeypatch.setattr(openai.AsyncStream, "_iterator", property(fset=lambda *_: None), raising=False)
        monkeypatch.setattr(openai.AsyncStream, "__aiter__", read)
        seen = task("chat", turns(ANSWER))
        assert (seen.ended.outcome, len(seen.requests)) == ("failed", 1)
        assert f"the adapter needs `AsyncStream._iterator`, which openai {openai.__version__} has" in seen.ended.error

    @pytest.mark.parametrize(
        ("options", "is_streamed"),
        [
            pytest.param({"output": None}, False, marks=pytest.mark.short),
            ({"output": None, "stream": "always"}, False),
            ({"output": None, "fields": {"id": CHAT_TURN}}, False),
            ({"output": "none"}, False),
            ({"output": "text"}, True),
            ({"output": "text", "stream": "auto"}, False),
            ({"output": "text", "stream": "auto", "fields": {"id": CHAT_TURN}}, True),
        ],
    )
    def test_the_options_decide_whether_a_request_streams(self, task, options, is_streamed):
        seen = task("chat", turns(ANSWER), **options)
        assert [(each.is_streamed, "stream_options" in each.body) for each in seen.requests] == [(is_streamed,) * 2]
        assert (seen.result[0], seen.output) == (ANSWER, ANSWER if options["output"] == "text" else "")

    @pytest.mark.parametrize("streams", [("always", "auto"), ("auto", "always")])
    def test_a_journal_continues_with_the_other_option(self, compare, program, streams):
        async def deployed(world):
            world.store["stream"] = streams["stream" in world.store]
            return await program(world, "chat", stream=world.store["stream"])

        assert compare(deployed, turns(Reply("Yes. ", REFUNDS[:1]), ANSWER)).run.output == f"Yes. {ANSWER}"

    @pytest.mark.parametrize(
        ("api", "failure"),
        [
            pytest.param(*each, marks=[pytest.mark.short] if each in SHORT_OUTAGES else [])
            for each in itertools.product(APIS, OUTAGES)
        ],
    )
    def test_an_outage_uses_no_attempt(self, task, api, failure):
        seen = task(api, lambda request: ANSWER if request.repeats else OUTAGES[failure])
        assert (seen.output, seen.ended.attempts) == (ANSWER, 1), seen.ended.error
        assert seen.result[0] == ANSWER

    @pytest.mark.parametrize(("api", "reason", "attempts"), FAILURES)
    def test_a_reported_failure_is_requested_again(self, task, api, reason, attempts):
        failed = Reply("The refund of 4", REFUNDS, finish=reason)
        seen = task(api, lambda request: ANSWER if request.repeats or request.turn else failed)
        assert (seen.output, seen.effects, seen.ended.attempts) == (ANSWER, [], attempts), seen.ended.error

    def test_a_request_above_the_rate_limit_is_no_outage(self, task):
        error = HttpError(429, code="rate_limit_exceeded", message="Request too large for gpt-4o on tokens per min")
        seen = task("chat", lambda request: ANSWER if request.repeats else error)
        assert (seen.ended.outcome, len(seen.requests)) == ("failed", 1)

    @pytest.mark.parametrize(
        ("api", "reply"),
        [
            *((api, Reply(text, finish="content_filter")) for api in APIS for text in ("", "First, take")),
            ("google", Reply(finish="blocked_prompt")),
            *((api, Reply(refusal="I can't.")) for api in APIS[:2]),
            *((api, Reply(calls=[Call("refund", '{"euros": 4')], finish="length")) for api in APIS[:2]),
        ],
    )
    def test_a_stopped_response_ends_as_without_the_adapter(self, compare, program, api, reply):
        seen = compare(partial(program, api=api), turns(reply, ANSWER))
        assert (seen.requests[0].is_streamed, seen.effects) == (True, [])

    @pytest.mark.parametrize("stream", ["always", "auto"])
    @pytest.mark.parametrize("has_usage", [False, True])
    def test_a_call_is_not_silently_free(self, task, stream, has_usage):
        seen = task("chat", turns(Reply(ANSWER, usage=has_usage)), fields={"budget": 100}, stream=stream)
        assert seen.ended.outcome == "succeeded" if has_usage else "no usage" in seen.ended.error

    @pytest.mark.parametrize("api", ["chat", "responses", "anthropic"])
    def test_a_model_may_think_for_longer_than_the_stall_timeout(self, task, monkeypatch, api):
        monkeypatch.setenv("LANGCHAIN_OPENAI_STREAM_CHUNK_TIMEOUT_S", "0.5")
        seen = task(api, lambda request: "Again." if request.repeats else Reply(ANSWER, think_s=1.2), stall_timeout_s=1)
        assert seen.result[0] == ANSWER

    @pytest.mark.parametrize("has_step", [True, False])
    @pytest.mark.parametrize(("cause", "outcome"), [(KeyError, "failed"), (ConnectionError, "succeeded")])
    def test_a_hook_that_has_refused_does_not_pass_silently(self, task, has_step, cause, outcome):
        def check():
            if causes:
                raise ValueError("blocked") from causes.pop()

        causes = [cause()]
        seen = task("chat", turns(ANSWER), guard=(check, has_step))
        assert (seen.ended.outcome, seen.warnings) == (outcome, [])

    @pytest.mark.usefixtures("version_1")
    @pytest.mark.parametrize(("error", "outcome"), [(ValueError, "failed"), (ConnectionError, "succeeded")])
    def test_in_replay_version_1_a_hook_is_no_step_but_its_refusal_is_final(self, task, error, outcome):
        def check():
            if errors:
                raise errors.pop()

        errors = [error()]
        assert task("chat", turns(ANSWER), guard=(check, True)).ended.outcome == outcome

    @pytest.mark.short
    @pytest.mark.parametrize("value", ["final", "inferred"])
    def test_the_option_hook_errors_is_refused(self, task, value):
        seen = task("chat", turns(ANSWER), hook_errors=value)
        assert '`hook_errors` was removed, because "final" is now the only behaviour; remove the' in seen.ended.error


def without_status(body):
    """LangChain drops this optional field from a streamed tool call of the Responses API."""
    for item in body.get("input", ()):
        item.pop("status", None)
    return body
