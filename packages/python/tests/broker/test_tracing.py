import asyncio
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import SpanKind, StatusCode
from waiting import TIMEOUT_S

from agenthub import AnswerTimeout, Hub, Retry, RetryLater, task


@pytest.fixture
def exporter():
    return InMemorySpanExporter()


@pytest.fixture
def tracer(exporter):
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    return provider.get_tracer("test")


def spans_by_name(exporter):
    return {span.name: span for span in exporter.get_finished_spans()}


def test_request_publish_process_and_the_spans_of_an_async_handler_form_one_trace(address, mailbox, tracer, exporter):
    async def handler(task, job):
        tracer.start_span("model").end()

    async def main():
        async with Hub(address, "writer", tracer=tracer) as hub:
            hub.work(mailbox, handler)
            with tracer.start_as_current_span("root"):
                await hub.request(mailbox, id="a", type="write")

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))
    spans = spans_by_name(exporter)
    request, publish, process = (spans[f"{verb} task:write"] for verb in ("request", "publish", "process"))
    chain = [spans["root"], request, publish, process, spans["model"]]
    assert [span.parent.span_id for span in chain[1:]] == [span.context.span_id for span in chain[:-1]]
    assert [request.kind, publish.kind, process.kind] == [SpanKind.CLIENT, SpanKind.PRODUCER, SpanKind.CONSUMER]
    assert [link.context.span_id for link in process.links] == [publish.context.span_id]
    assert [link.context.span_id for link in request.links] == [process.context.span_id]
    assert request.attributes["agenthub.executor"] == "writer"
    assert process.attributes == {
        "messaging.system": "agenthub",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": mailbox,
        "messaging.message.id": "a",
        "agenthub.task.type": "write",
        "agenthub.attempt": 1,
    }


def test_a_failure_marks_the_process_and_request_spans(address, mailbox, tracer, exporter):
    with Hub(address, tracer=tracer) as hub:
        hub.work(mailbox, lambda task, job: 1 / 0)
        hub.request(mailbox, type="", max_attempts=1).exception(TIMEOUT_S)
    failed = [span for span in exporter.get_finished_spans() if span.status.status_code == StatusCode.ERROR]
    assert [span.name.split()[0] for span in failed] == ["process", "request"]
    assert all("ZeroDivisionError" in span.status.description for span in failed)


def test_a_suspension_marks_no_span_as_failed(address, mailbox, tracer, exporter):
    with Hub(address, tracer=tracer) as hub:
        hub.work(mailbox, lambda task, job: None if job.inputs else job.suspend("go on?"))
        hub.request(mailbox, on_question=lambda question: "yes").result(TIMEOUT_S)
    processed = [span for span in exporter.get_finished_spans() if span.kind == SpanKind.CONSUMER]
    assert [(span.status.status_code, len(span.events)) for span in processed] == [(StatusCode.UNSET, 0)] * 2


def test_a_batch_has_one_span_whose_context_is_in_each_task(address, mailbox, tracer, exporter):
    with Hub(address, tracer=tracer) as hub:
        hub.publish_batch(task(mailbox, type=name, id=name, headers={"tenant": "a"}) for name in "xy").result(TIMEOUT_S)
        headers = [each.task.headers for each in hub.list_tasks(mailbox, include_task=True)]
    [span] = exporter.get_finished_spans()
    assert (span.name, span.attributes["messaging.batch.message_count"]) == ("publish task", 2)
    span_id = trace.format_span_id(span.context.span_id)
    assert [(each["tenant"], each["traceparent"].split("-")[2]) for each in headers] == [("a", span_id)] * 2


def test_the_global_provider_is_used_and_opentelemetry_is_not_loaded_without_one(address, mailbox):
    program = f"""
import sys
from agenthub import Hub

def is_traced(**options):
    with Hub("{address}", **options) as hub:
        hub.work("{mailbox}", lambda task, job: "traceparent" in task.headers)
        return hub.request("{mailbox}").result({TIMEOUT_S}).json()

print(is_traced(), "opentelemetry" in sys.modules)
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
print(is_traced())
trace.set_tracer_provider(TracerProvider())
print(is_traced(), is_traced(tracer=False))
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "False False\nFalse\nTrue False\n"


def test_a_request_span_is_not_exported_on_the_thread_of_the_session(address, other, mailbox, tracer, exporter):
    threads = {}
    exporter.export = lambda spans: threads.update({span.kind: threading.current_thread() for span in spans})
    other.work(mailbox, lambda task, job: None)
    with Hub(address, tracer=tracer) as hub:
        hub.request(mailbox).result(TIMEOUT_S)
    assert threads[SpanKind.CLIENT] is not hub._session.thread


def test_a_sub_task_from_another_thread_belongs_to_the_span_of_its_handler(address, mailbox, tracer, exporter):
    def handler(task, job):
        with ThreadPoolExecutor() as pool:
            pool.submit(job.request, f"{mailbox}-child", type="child").result().result()

    with Hub(address, tracer=tracer) as hub:
        hub.work(f"{mailbox}-child", lambda task, job: None)
        hub.work(mailbox, handler)
        hub.request(mailbox, type="parent").result(TIMEOUT_S)
    spans = spans_by_name(exporter)
    assert spans["request task:child"].parent.span_id == spans["process task:parent"].context.span_id


def test_a_step_that_runs_is_a_span_and_a_recorded_one_is_not(address, mailbox, tracer, exporter):
    def handler(task, job):
        job.step("outer", lambda: job.step("inner", lambda: tracer.start_span("model").end(), key="k", cost=3))
        job.sleep(0)

    with Hub(address, tracer=tracer) as hub:
        hub.work(mailbox, handler)
        hub.request(mailbox, type="write").result(TIMEOUT_S)
    chain = model, inner, outer, process = [
        span for span in exporter.get_finished_spans() if not span.name.startswith(("publish", "request"))
    ][:4]
    assert [span.name for span in chain] == ["model", "step inner", "step outer", "process task:write"]
    assert [span.parent.span_id for span in (model, inner, outer)] == [
        each.context.span_id for each in (inner, outer, process)
    ]
    assert inner.attributes["agenthub.step.key"] == "k"
    assert outer.attributes["agenthub.step.cost"] == 3
    assert sum(span.name.startswith("step") for span in exporter.get_finished_spans()) == 2


def test_a_wait_has_one_span_despite_later_tries_runs_and_attempts(address, mailbox, tracer, exporter):
    errors = {"run": RetryLater(0.001), "try": OSError(), "attempt": OSError()}

    def fail_once(what):
        if what in errors:
            raise errors.pop(what)

    async def handler(task, job):
        async def body():
            with suppress(AnswerTimeout):
                await job.receive("paid", timeout_s=0.001)
            fail_once("try")

        await job.ask("Go on?", answer=object)
        await job.step("plan", lambda: 1)
        fail_once("run")
        await job.step("print", body, retry=Retry(backoff_s=0.001))
        await asyncio.gather(job.sleep(0, key="a"), job.sleep(0.01, key="b"))
        await job.sleep(0.02)
        fail_once("attempt")

    async def main():
        async with Hub(address, tracer=tracer) as hub:
            hub.work(mailbox, handler)
            await hub.request(mailbox, backoff_ms=1, on_question=lambda question: "yes")

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))
    names = {span.context.span_id: span.name.split()[0] for span in exporter.get_finished_spans()}
    waits = [span for span in exporter.get_finished_spans() if span.name.startswith("wait")]
    assert [(names[span.parent.span_id], span.name, span.attributes["agenthub.wait.end"]) for span in waits] == [
        ("process", "wait ask", "input"),
        ("step", "wait receive", "elapsed"),
        *[("process", "wait sleep", "elapsed")] * 3,
    ]
    assert waits[1].attributes["agenthub.wait.name"] == "paid"
    assert waits[0].end_time < waits[-1].start_time < waits[-1].end_time
