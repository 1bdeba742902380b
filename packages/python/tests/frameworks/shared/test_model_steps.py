import asyncio
import contextlib
import threading
import time
from decimal import Decimal

import pytest
from waiting import state_of, until

from agenthub import App, RetryLater, TaskFailedError
from agenthub.frameworks import ModelUsage, StreamStalled
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.options import Options, whole_cost
from agenthub.frameworks._shared.stalls import Silence, note_chunk, note_stream_end


def parse(job, responses, *, has_tool=False):
    def respond():
        job.emit(text := responses.pop(0))
        return text

    run = AgentRun(job, "", "", Options())
    text = run.model("model", respond)
    checked = run.decide("guardrail", lambda: text)
    if has_tool:
        run.tool("tool:pay", lambda: None, "1")
    try:
        return int(checked)
    except ValueError as error:
        run.reject_response(error)
        raise


@pytest.mark.parametrize("crash_after", [None, 1, 2])
@pytest.mark.parametrize("outer_retry", [None, False, 2])
def test_a_response_that_has_failed_the_run_is_requested_again(harness, crash_after, outer_retry):
    def handler(task, job):
        if outer_retry is None:
            return parse(job, responses)
        return job.step("outer", lambda: parse(job, responses), retry=outer_retry)

    responses = ["Sure:", "40"]
    run = harness.run(handler, "type:a", crash_after=crash_after)
    assert (run.result.json(), run.output) == (40, "40")


def test_a_response_stays_if_the_program_has_handled_its_error(harness):
    def handler(task, job):
        with contextlib.suppress(ValueError):
            return parse(job, responses)
        return job.step("fallback", lambda: 1 // (job.attempt - 1), retry=False)

    responses = ["Sure:", "40"]
    assert harness.run(handler, "type:a").result.json() == 1


def test_a_response_stays_if_a_tool_has_acted_on_it(harness):
    responses = ["Sure:", "40"]
    run = harness.run(lambda task, job: parse(job, responses, has_tool=True), "type:a", check=False, max_attempts=2)
    assert run.result.outcome == "failed"
    assert [step.runs for step in run.steps] == [1, 1, 1]


def test_a_guardrail_beside_a_rejected_response_does_not_decide_again(harness):
    async def handler(task, job):
        run, has_responded = AgentRun(job, "", "", Options()), asyncio.Event()
        guardrail = asyncio.create_task(run.decide("guardrail", has_responded.wait))
        is_valid = await run.model("model", lambda: job.attempt > 1)
        has_responded.set()
        if await guardrail and not is_valid:
            run.reject_response(error := ValueError())
            raise error

    assert {step.name: step.runs for step in harness.run(handler, "type:a").steps} == {"guardrail": 1, "model": 2}


def test_a_response_stays_if_a_decision_about_it_has_inner_steps(harness):
    def handler(task, job):
        run = AgentRun(job, "", "", Options())
        run.model("model", str)
        run.decide("output", lambda: job.step("judge", lambda: True))
        return run.reject_response(ValueError())

    assert harness.run(handler, "type:a", crash_after=3).result.json() is False


def test_only_silence_within_a_stream_is_a_stall(harness):
    async def handler(task, job):
        async def slow():
            await asyncio.sleep(0.03)
            note_chunk()
            note_stream_end()
            return await asyncio.sleep(0.03, "whole")

        async def stalling():
            note_chunk()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            return "half"

        run = AgentRun(job, "", "", Options(stall_timeout_s=0.01))
        with pytest.raises(StreamStalled):
            await run.model("model", stalling)
        return await run.model("model", slow)

    assert harness.run(handler, "type:a", check_replay=True).result.text() == "whole"


@pytest.mark.parametrize(
    ("is_in_text", "silent_s", "stalls"), [(True, 130, True), (False, 400, False), (False, 610, True)]
)
def test_a_model_may_think_for_longer_than_its_text_may_pause(is_in_text, silent_s, stalls):
    silence = Silence(120)
    silence.since, silence.is_in_text = time.monotonic() - silent_s, is_in_text
    assert (silence.check() <= 0) == stalls


@pytest.mark.parametrize("is_async", [False, True])
def test_a_stalled_thread_is_abandoned_and_readers_lose_its_text(harness, is_async):
    def handler(task, job):
        def respond():
            job.emit("one ")
            if job.attempt == 1:
                note_chunk()
                ended.wait()
                note_chunk()
            job.emit("two")

        async def for_loops_and_threads():
            respond()

        run = AgentRun(job, "", "", Options(stall_timeout_s=0.01))
        run.model("model", for_loops_and_threads if is_async else respond)

    ended = threading.Event()
    try:
        assert harness.run(handler, "type:a").output == "one two"
    finally:
        ended.set()


@pytest.mark.parametrize(
    ("cost", "whole"), [(0, 0), (1e-9, 1), (100 * 0.07, 7), (Decimal("2.1"), 3), (2**32 - 1, 2**32 - 1)]
)
def test_a_cost_is_rounded_up(cost, whole):
    assert whole_cost(cost) == whole


def priced(cost):
    def handler(task, job):
        run = AgentRun(job, "", "", Options(cost=cost))
        with contextlib.suppress(Exception):
            run.model("model", lambda: run.options.report_usage("mini", ModelUsage(10, 5)))

    return handler


@pytest.mark.parametrize(("cost", "total"), [(None, 15), (lambda model, usage: len(model) * usage.output_tokens, 20)])
def test_a_call_costs_once(harness, cost, total):
    assert harness.run(priced(cost), "type:a", crash_after=1).cost == total


@pytest.mark.parametrize("prices", [{}, {"mini": -1}, {"mini": None}, {"mini": float("nan")}])
def test_a_faulty_cost_function_fails_the_task(harness, prices):
    with pytest.raises(TaskFailedError, match="`cost` has failed for the model 'mini'"):
        harness.run(priced(lambda model, _: prices[model]), "type:a")


@pytest.mark.parametrize(
    ("name", "value"),
    [("state", "cart"), ("state", [1]), ("cost", 1), ("stall_timeout_s", 0), ("stream", "on")],
)
def test_an_invalid_option_is_refused(name, value):
    with pytest.raises(ValueError, match=name):
        Options(**{name: value})


def booking(log, *, accepts, retries=0, schema="", inside_step=False, on_error=None, then=lambda: None):
    """The model answers "1", then "2". The handler pays for the first accepted answer."""

    def respond():
        log.append("model")
        return str(log.count("model"))

    def agent(job):
        with AgentRun(job, "", "", Options()) as run:
            for number in range(retries + 1):
                text = run.model("model", respond, is_retry=number > 0, schema=schema)
                job.step("trace", str)
                if text in accepts:
                    return text
            run.reject_response(error := ValueError(text))
            raise error

    def book(job):
        try:
            text = agent(job)
        except ValueError:
            if not on_error:
                raise
            return on_error(job)
        job.step("pay", lambda: log.append("pay"), key=text)
        then()
        return job.step("confirm", lambda: text)

    return lambda task, job: job.step("book", lambda: book(job)) if inside_step else book(job)


def fallback(job):
    return job.step("fallback", lambda: "none") and job.step("confirm", lambda: "none")


def warnings_in(caplog):
    return [each.args[0] for each in caplog.records if each.msg.startswith("replay warning")]


def after_crash(harness, first, later, crash_after, **options):
    handlers = iter([first])
    app = App()
    app.handler("type:a", **options)(lambda task, job: next(handlers, later)(task, job))
    return harness.run(app, "type:a", crash_after=crash_after)


@pytest.mark.parametrize("inside_step", [False, True])
@pytest.mark.parametrize(
    "options", [{}, {"retries": 1}, {"on_error": fallback}, {"schema": "new", "on_error": lambda _: "none"}]
)
def test_a_response_that_an_earlier_run_has_gone_past_holds_the_task(hub, mailbox, options, inside_step):
    def work_until(handler, condition):
        worker = hub.work(mailbox, handler, on_change="hold")
        try:
            return until(condition)
        finally:
            worker.close()

    log, errors = [], [RetryLater(0.001)]

    def postpone_once():
        if errors:
            raise errors.pop()

    old = booking(log, accepts="1", schema="old" * ("schema" in options), inside_step=inside_step, then=postpone_once)
    new = booking(log, accepts="2", inside_step=inside_step, **options)
    result = hub.request(mailbox, id="1", max_attempts=1)
    until(lambda: state_of(hub, mailbox, "1"))
    [warning] = work_until(
        lambda task, job: (old if errors else new)(task, job),
        lambda: hub.get_task(mailbox, "1").result().replay_warnings,
    )
    assert warning.kind == "held"
    assert warning.message.startswith('the recorded response of step("model") is no longer valid')
    work_until(old, result.done)
    assert result.result().text() == "1"
    assert log == ["model", "pay"]


@pytest.mark.parametrize("retries", [0, 1])
def test_without_a_hold_such_a_response_is_requested_again_with_a_warning(harness, caplog, retries):
    log = []
    run = after_crash(
        harness, booking(log, accepts="1"), booking(log, accepts="2", retries=retries), 3, on_change="continue"
    )
    assert run.result.text() == "2"
    assert warnings_in(caplog) == ["changed"]


@pytest.mark.parametrize("inside_step", [False, True])
@pytest.mark.parametrize("crash_after", [1, 2, 3])
@pytest.mark.parametrize(("options", "expected"), [({}, "2"), ({"retries": 1}, "2"), ({"on_error": fallback}, "none")])
def test_a_response_that_was_never_valid_holds_no_task(harness, caplog, options, expected, crash_after, inside_step):
    handler = booking([], accepts="2", schema="old", inside_step=inside_step, **options)
    run = after_crash(harness, handler, handler, crash_after, on_change="hold")
    assert run.result.text() == expected
    assert warnings_in(caplog) == []
