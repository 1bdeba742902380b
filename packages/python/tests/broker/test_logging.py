"""What a worker logs about failures, and what `LogFilter` does to the lines of a handler."""

import asyncio
import logging
from concurrent.futures import ThreadPoolExecutor

import pytest
import sentry_sdk
from replaying import Effects, run_task, value_of
from sentry_sdk.integrations.logging import LoggingIntegration
from sentry_sdk.transport import Transport
from waiting import TIMEOUT_S, round_trip, state_of, until

from agenthub import LogFilter, PermanentError, Retry
from agenthub.v1.admin_pb2 import ReplayDeadLettersRequest

log = logging.getLogger("app")


@pytest.fixture
def lines(caplog, monkeypatch):
    """Returns the lines of the handler so far, each as attempt/step/message."""
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(caplog.handler, "filters", [LogFilter()])
    return lambda: [f"{each.attempt}/{each.step}/{each.message}" for each in caplog.records if each.name == "app"]


@pytest.fixture
def sentry_events():
    events = []

    class InProcess(Transport):
        def capture_envelope(self, envelope):
            events.extend(filter(None, [envelope.get_event()]))

    integration = LoggingIntegration(event_level=logging.ERROR)
    sentry_sdk.init(
        "http://key@127.0.0.1/1", transport=InProcess, default_integrations=False, integrations=[integration]
    )
    yield events
    sentry_sdk.get_client().close()
    sentry_sdk.get_global_scope().set_client(None)


def answer(hub, mailbox):
    until(lambda: state_of(hub, mailbox, "a") == "suspended")
    hub.answer(mailbox, "a", True).result(TIMEOUT_S)


@pytest.mark.parametrize(("kind", "last"), [("permanent", 1), ("tries", 1), ("attempts", 5), ("progress", 7)])
def test_sentry_reports_a_final_failure_once(hub, mailbox, sentry_events, kind, last):
    def handler(task, job):
        def fail():
            raise (PermanentError if kind == "permanent" else ValueError)(f"attempt {job.attempt}")

        if kind == "progress" and job.attempt >= 3:
            job.step("resets the count", lambda: None)
        return job.step("fail", fail, retry=Retry(3, backoff_s=0.001)) if kind == "tries" else fail()

    hub.work(mailbox, handler)
    assert hub.request(mailbox, backoff_ms=1).exception(TIMEOUT_S)
    round_trip(hub)
    [event] = until(lambda: sentry_events)
    cause = event["exception"]["values"][0]
    assert (cause["value"], cause["stacktrace"]["frames"][-1]["function"]) == (f"attempt {last}", "fail")


@pytest.mark.parametrize(("outage_s", "failures", "logged"), [(0, 12, 10), (60, 1, 1)])
def test_failed_tries_are_warnings_at_a_limited_rate(hub, mailbox, caplog, outage_s, failures, logged):
    model = Effects().does("model", failures=failures)
    hub.work(mailbox, lambda task, job: job.step("model", model, retry=Retry(20, backoff_s=0, outage_s=outage_s)))
    hub.request(mailbox).result(TIMEOUT_S)
    assert [each.levelname for each in caplog.records] == ["WARNING"] * logged
    assert "model is down" in caplog.text


def test_concurrent_branches_log_each_line_once_across_suspensions(hub, mailbox, lines):
    async def handler(task, job):
        async def branch(name):
            await job.step(name, lambda: log.info("working"))
            log.info("asking %s", name)
            await job.ask(name, answer=object)
            log.info("answered %s", name)

        await job.request(f"{mailbox}-child")
        log.info("begun")
        await asyncio.gather(branch("a"), branch("b"))
        return await job.ask("last", answer=object)

    value_of(asyncio.run(run_task(hub, mailbox, handler, answers=[1, 2, 3], workers={"child": lambda task, job: 1})))
    own = [f"1//{verb} {name}" for verb in ("answered", "asking") for name in "ab"]
    assert sorted(lines()) == [*own, "1//begun", "1/a/working", "1/b/working"]


def test_a_retry_and_the_replay_of_a_dead_letter_keep_new_lines_and_warnings(hub, mailbox, lines):
    pay = Effects().does("pay", failures=2)

    def handler(task, job):
        with ThreadPoolExecutor() as pool:
            pool.submit(job.bind(log.info), "begun").result()
            log.warning("careful")
            job.step("read", lambda: pool.submit(job.bind(log.info), "reading").result())
        log.info("read")
        job.step("pay", lambda: log.info("paying") or pay(), retry=False)
        log.info("paid")

    hub.work(mailbox, handler)
    assert hub.request(mailbox, id="a", retain=True, max_attempts=2, backoff_ms=1).exception(TIMEOUT_S)
    hub._link.call(lambda: hub._link.admin.ReplayDeadLetters, ReplayDeadLettersRequest(mailbox=mailbox))
    until(lambda: state_of(hub, mailbox, "a") == "succeeded")
    first = ["1//begun", "1//careful", "1/read/reading", "1//read", "1/pay/paying"]
    assert lines() == [*first, "2//careful", "2/pay/paying", "1//careful", "1/pay/paying", "1//paid"]


def test_a_hold_is_no_error_and_loses_no_line(hub, mailbox, lines, caplog):
    questions = ["Pay?", "Changed?", "Pay?"]

    def handler(task, job):
        log.info("begun")
        job.ask(questions.pop(0), answer=object)
        log.info("approved")

    hub.work(mailbox, handler, on_change="hold")
    request = hub.request(mailbox, id="a")
    answer(hub, mailbox)
    request.result(TIMEOUT_S)
    assert lines() == ["1//begun", "1//approved"]
    assert questions == []
    assert max(each.levelno for each in caplog.records) == logging.WARNING


def test_fields_are_printable_and_leave_those_of_the_program(hub, mailbox, lines, caplog):
    hub.work(mailbox, lambda task, job: job.step("a\u202eb", lambda: log.info("inside", extra={"attempt": "own"})))
    hub.request(mailbox, id="a").result(TIMEOUT_S)
    log.info("outside")
    assert lines() == ["own/a\\u202eb/inside", "//outside"]
    assert caplog.records[0].task_context == f" [task=a mailbox={mailbox} attempt=1 step=a\\u202eb]"
