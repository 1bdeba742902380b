"""What is special about steps in Python. test/conformance/sdk has the behaviour that all SDKs share."""

import asyncio
import contextlib
import enum
import queue
import threading
from concurrent.futures import CancelledError, ThreadPoolExecutor
from datetime import timedelta
from decimal import Decimal
from functools import partial
from http import HTTPStatus

import pytest
from pydantic import BaseModel
from waiting import TIMEOUT_S, until

from agenthub import Hub, PermanentError, RetryLater, StepError, Suspended


class Plan(BaseModel):
    euros: int


@pytest.fixture
def run(address, mailbox):
    """Streams one task of a handler of either kind, and answers its questions in order. Returns the stream."""

    async def main(handler, answers, fields):
        async with Hub(address) as hub, asyncio.timeout(TIMEOUT_S):
            hub.work(mailbox, handler)
            stream = hub.stream(mailbox, backoff_ms=1, **fields)
            stream.seen = []
            async for event in stream:
                stream.seen.append(event)
                if event.kind == "question" and not event.timeout_at_ms:
                    await hub.answer(mailbox, stream.id, answers.pop(0), question=event.number)
            return stream

    return lambda handler, *answers, **fields: asyncio.run(main(handler, list(answers), fields))


def steps_of(stream):
    return [(event.name, event.state) for event in stream.seen if event.kind == "step"]


def explode():
    raise ValueError("no luck")


def test_an_async_handler_keeps_its_typed_results_and_its_text_across_a_question_a_sleep_and_a_retry(run):
    calls = []

    async def handler(task, job):
        async def plan() -> Plan:
            calls.append(job.step_key)
            await job.emit("planned ")
            return Plan(euros=40 * len(calls))

        async def words():
            calls.append("words")
            yield "paid "

        await job.emit("hello ")
        planned = await job.step("plan", plan)
        assert await job.ask(f"Refund {planned.euros}?", answer=bool) is True
        await job.step("words", words)
        await job.sleep(timedelta(0))
        await job.emit("bye")
        if job.attempt == 1:
            explode()
        return planned

    stream = run(handler, "true")
    assert stream.text() == "hello planned paid bye"
    assert stream.result.json() == {"euros": 40}
    assert len(calls) == 2
    assert [each.content.text() for each in stream.seen if each.kind == "output" and each.repeated] == ["paid "]


def test_a_plain_handler_gets_the_values_and_a_bound_thread_belongs_to_its_step(run):
    def handler(task, job):
        def outer():
            with ThreadPoolExecutor() as pool:
                yield pool.submit(job.bind(job.step), "inner", lambda: "streamed").result()
            return Plan(euros=1)

        planned = job.step("outer", outer, result=Plan)
        return [planned.euros, job.ask("How many?", answer=int), len(job.inputs)]

    stream = run(handler, 2)
    assert (stream.text(), stream.result.json()) == ("streamed", [1, 2, 0])
    inner, outer = (each.id for each in stream.seen if each.kind == "step")
    assert inner.startswith(f"{outer}/")


def test_in_a_coroutine_only_a_lambda_or_an_async_function_runs_on_the_loop(run):
    async def handler(task, job):
        loop_thread = threading.get_ident()

        def is_on_loop():
            return bool(job.step_key) and threading.get_ident() == loop_thread

        functions = is_on_loop, partial(is_on_loop), lambda: is_on_loop(), lambda: asyncio.gather(asyncio.sleep(0, 1))
        return await asyncio.gather(*(job.step("where", each) for each in functions))

    assert run(handler).result.json() == [False, False, True, [1]]


def test_a_question_in_a_task_group_waits_for_running_and_new_steps(run):
    calls = []

    async def handler(task, job):
        asked = asyncio.Event()

        async def slow():
            await asked.wait()
            calls.append("slow")

        async def later():
            asked.set()
            await job.step("later", lambda: calls.append("later"))

        async with asyncio.TaskGroup() as group:
            group.create_task(job.step("slow", slow))
            answers = [group.create_task(job.ask(text, answer=object)) for text in "ab"]
            group.create_task(later())
        return [each.result() for each in answers]

    stream = run(handler, "A", "B")
    assert stream.result.json() == ["A", "B"]
    assert calls == ["slow", "later"]
    assert [each.kind for each in stream.seen[:4]] == ["attempt", "step", "step", "question"]


def test_after_a_failure_in_gather_the_other_step_finishes_and_only_the_failed_one_runs_again(run):
    calls = []

    async def handler(task, job):
        has_failed = asyncio.Event()

        async def slow():
            await has_failed.wait()
            calls.append("slow")
            await job.emit("late")

        try:
            await asyncio.gather(
                job.step("slow", slow), job.step("flaky", explode if job.attempt == 1 else int, retry=False)
            )
        finally:
            has_failed.set()

    stream = run(handler)
    assert stream.result.outcome == "succeeded"
    assert stream.text() == "late"
    assert calls == ["slow"]
    states = [("flaky", "failed"), ("slow", "succeeded"), ("flaky", "discarded"), ("flaky", "succeeded")]
    assert steps_of(stream) == states


def test_a_cancelled_step_is_not_recorded_and_does_not_delay_the_task(run):
    async def handler(task, job):
        async with asyncio.TaskGroup() as group:
            group.create_task(job.step("endless", lambda: asyncio.Event().wait()))
            group.create_task(job.step("broken", explode, retry=False))

    stream = run(handler, max_attempts=1)
    assert steps_of(stream) == [("broken", "failed"), ("broken", "discarded")]
    assert stream.result.error.endswith("the step 'broken' has failed: ValueError: no luck")


def test_steps_that_fail_together_in_a_task_group_all_run_in_the_next_attempt(run):
    async def handler(task, job):
        async with asyncio.TaskGroup() as group:
            for _ in range(5):
                group.create_task(job.step("model", lambda: job.attempt > 1 or explode(), retry=False))
            # The steps are cancelled while their errors are being written.
            await asyncio.sleep(0)
            if job.attempt == 1:
                explode()

    assert run(handler, max_attempts=2).result.outcome == "succeeded"


def test_a_handler_that_goes_on_after_its_suspension_has_no_effects(run, mailbox):
    refusals = []

    async def handler(task, job):
        (answer,) = await asyncio.gather(job.ask("Refund?", answer=object), return_exceptions=True)
        if answer != "yes":
            for call in (job.emit, job.save, job.publish, job.request):
                try:
                    call(f"{mailbox}-refunds")
                except Suspended:
                    refusals.append(call.__name__)
        await job.emit("bye")

    assert run(handler, "yes").text() == "bye"
    assert refusals == ["emit", "save", "publish", "request"]


def test_no_step_begins_after_a_refused_write(hub, mailbox):
    calls = []

    def handler(task, job):
        # The broker refuses the chunk, as it refuses any write to a full journal.
        hub._link.limits.chunk_bytes += 100
        with contextlib.suppress(PermanentError):
            job.step("large", lambda: job.emit(bytes(hub._link.limits.chunk_bytes - 50)) and None)
        job.step("refund", lambda: calls.append("refund"))

    hub.work(mailbox, handler)
    assert "limits.chunkBytes" in str(hub.request(mailbox).exception(TIMEOUT_S))
    assert calls == []


def test_late_output_belongs_to_the_handler_unless_its_step_was_cancelled(run):
    async def handler(task, job):
        emits, started = [], asyncio.Event()

        async def endless():
            emits.append(job.bind(job.emit))
            started.set()
            await asyncio.Event().wait()

        await job.step("finished", lambda: emits.append(job.bind(job.emit)))
        cancelled = asyncio.create_task(job.step("cancelled", endless))
        await started.wait()
        cancelled.cancel()
        await asyncio.wait([cancelled])
        await emits[0]("late")
        with pytest.raises(CancelledError):
            emits[1]("stray")

    stream = run(handler)
    assert [(each.content.text(), each.step) for each in stream.seen if each.kind == "output"] == [("late", "")]
    assert stream.result.outcome == "succeeded"


def test_a_crash_of_the_fallback_does_not_repeat_the_failed_step(run):
    errors = []

    async def handler(task, job):
        try:
            await job.step("first", explode, retry=False)
        except StepError as error:
            errors.append((error.step, error.type, error.message, repr(error.__cause__)))
            await job.step("fallback", explode if job.attempt == 1 else int, retry=False)

    assert run(handler).result.outcome == "succeeded"
    assert errors == [("first", "ValueError", "no luck", "ValueError('no luck')")] * 2


def test_retry_later_passes_through_a_step_and_a_permanent_error_stays_permanent(run):
    errors = [PermanentError("never"), RetryLater(0.001)]

    def body():
        raise errors.pop()

    stream = run(lambda task, job: job.step("call", body))
    assert steps_of(stream) == [("call", "failed")]
    assert (stream.result.outcome, stream.result.attempts) == ("failed", 1)


async def forgets_a_step(task, job):
    job.step("refund", int)


async def branches_on_a_question(task, job):
    return "refunded" if job.ask("Refund?", answer=object) else "kept"


async def formats_a_step(task, job):
    return f"{job.step('plan', int)}"


async def passes_a_value(task, job):
    await job.step("plan", 1)


async def hides_an_invalid_result(task, job):
    while True:
        with contextlib.suppress(Exception):
            await job.step("plan", object)


@pytest.mark.parametrize(
    ("handler", "message"),
    [
        (forgets_a_step, "job.step('refund') was never awaited"),
        (branches_on_a_question, "job.ask(...) is used without `await`"),
        (formats_a_step, "job.step('plan') is used without `await`"),
        (passes_a_value, "the step 'plan' needs a function"),
        (hides_an_invalid_result, "the step 'plan' has an invalid result"),
        (lambda task, job: job.step("a", lambda: job.suspend("?")), "`suspend` is called inside the step 'a'"),
        (lambda task, job: job.step("a", partial(asyncio.sleep, 0)), "the function of the step 'a' is async"),
        (lambda task, job: job.step("a", dict, result=Plan), "the step 'a' has an invalid result: euros: Field req"),
        (lambda task, job: job.step("a", int, retry=0), "the step 'a': retry must be True, False, a number"),
        (lambda task, job: job.step("", int), "the name of a step must be text of 1 to 256 bytes"),
        (lambda task, job: job.step("a", int, cost=-1), "the step 'a': a cost must be"),
        (lambda task, job: job.step_key, "step_key exists only inside a step"),
        (lambda task, job: job.sleep("1h"), "the duration of a sleep must be a number of seconds"),
        (lambda task, job: job.ask("?"), "ask() needs the option answer"),
        (lambda task, job: job.ask("?", answer="bool"), "answer: expected a type"),
    ],
)
def test_misuse_fails_the_task_at_once_and_records_nothing(run, handler, message):
    stream = run(handler)
    assert stream.result.error.startswith(message)
    assert stream.result.attempts == 1
    assert steps_of(stream) == []


def test_a_refused_estimate_is_not_recorded_by_the_step_around_it(run):
    stream = run(lambda task, job: job.step("outer", lambda: job.step("paid", explode, cost=500)), budget=100)
    assert "task.budget" in stream.result.error
    assert stream.result.attempts == 1
    assert steps_of(stream) == []


def test_a_large_result_is_read_back_from_several_pages(run):
    calls = []

    def handler(task, job):
        value = job.step("large", lambda: calls.append(1) or "ä" * 400_000)
        job.sleep(0)
        return value == "ä" * 400_000

    assert run(handler).result.json() is True
    assert calls == [1]


class Status(enum.Enum):
    PAID = "paid"


@pytest.mark.parametrize(
    ("value", "kind", "change"),
    [
        ({1: 2.5}, None, "the key 1 of result would become a str"),
        ({1: 2.5}, dict, "the key 1 of result would become a str"),
        ([{}, {"a": ({None: 1},)}], list, "the key None of result[1]['a'][0] would become a str"),
        ([None, Plan(euros=1)], None, "result[1] would change from Plan to dict"),
        ({"price": Decimal(40)}, None, "result['price'] would change from Decimal to str"),
        (Status.PAID, None, "result would change from Status to str"),
    ],
)
def test_a_conversion_that_no_type_shows_fails_the_task(run, value, kind, change):
    def handler(task, job):
        with contextlib.suppress(Exception):
            job.step("q", lambda: value, result=kind)

    result = run(handler).result
    assert result.error.startswith(f"the step 'q' has an invalid result: {change}")
    assert "`result=object`" in result.error
    assert result.attempts == 1


@pytest.mark.parametrize(
    ("value", "kind", "expected"),
    [
        ({1: 2.5}, dict[int, float], {1: 2.5}),
        ({1: Plan(euros=1)}, object, {"1": {"euros": 1}}),
        (Plan(euros=1), dict, {"euros": 1}),
        ({"rows": [(1, "a")], "status": HTTPStatus.OK}, None, {"rows": [[1, "a"]], "status": 200}),
        (["\ud83d", "\ud83d\ude00"], None, ["\ud83d", "\U0001f600"]),
        (bytearray(b"a"), None, b"a"),
    ],
)
def test_a_declared_or_harmless_conversion_stays(run, value, kind, expected):
    assert run(lambda task, job: job.step("q", lambda: value, result=kind) == expected).result.json() is True


def test_a_recorded_result_is_not_checked_again(run):
    def handler(task, job):
        # The first run stores what an earlier release has stored without a type.
        prices = job.step("q", lambda: {1: 2.5}, result=object if job.attempt == 1 else None)
        return prices if job.attempt > 1 else explode()

    assert run(handler).result.json() == {"1": 2.5}


def test_an_input_with_an_empty_name_does_not_answer_the_open_question(hub, mailbox):
    hub.work(mailbox, lambda task, job: job.ask("Refund?", answer=object))
    request = hub.request(mailbox, id="a")
    until(lambda: (found := hub.get_task(mailbox, "a").result(TIMEOUT_S)) and found.state == "suspended")
    with pytest.raises(ValueError, match="name must be text that is not empty"):
        hub.answer(mailbox, "a", "yes", name="")
    hub.answer(mailbox, "a", "no").result(TIMEOUT_S)
    assert request.result(TIMEOUT_S).text() == "no"


def test_an_early_input_a_wake_and_the_list_of_steps(hub, mailbox):
    def handler(task, job):
        job.step("count", lambda: job.report_cost(7) or 3, cost=100)
        job.sleep(3600)
        return job.receive("paid", answer=int)

    hub.work(mailbox, handler)
    request = hub.request(mailbox, id="a", retain=True)
    until(lambda: (found := hub.get_task(mailbox, "a").result(TIMEOUT_S)) and found.waits_for == "sleep")
    hub.answer(mailbox, "a", "5", name="paid").result(TIMEOUT_S)
    hub.wake(mailbox, "a").result(TIMEOUT_S)
    assert request.result(TIMEOUT_S).json() == 5
    listed = [
        (each.kind, each.state, each.cost, each.result and each.result.text())
        for each in hub.steps(mailbox, "a").result(TIMEOUT_S)
    ]
    assert listed == [
        ("step", "succeeded", 7, "3"),
        ("sleep", "succeeded", None, None),
        ("receive", "succeeded", None, "5"),
    ]


def test_an_abort_ends_the_wait_for_a_running_step(hub, mailbox):
    started, release, ended = threading.Event(), threading.Event(), threading.Event()

    def handler(task, job):
        def step():
            with contextlib.suppress(Exception):
                job.step("stuck", lambda: started.set() or release.wait(TIMEOUT_S))

        threading.Thread(target=step).start()
        started.wait(TIMEOUT_S)
        try:
            job.ask("Never asked?", answer=object)
        finally:
            ended.set()

    hub.work(mailbox, handler)
    hub.publish(mailbox, id="a")
    assert started.wait(TIMEOUT_S)
    hub.cancel(mailbox, "a")
    assert ended.wait(TIMEOUT_S)
    release.set()


def test_an_aborted_step_does_not_raise_the_error_of_its_inner_step(hub, mailbox):
    raised = queue.Queue()

    def handler(task, job):
        def pay():
            try:
                job.step("charge", lambda: 1 / 0, retry=False)
            finally:
                hub.cancel(mailbox, task.id)
                job.aborted.wait(TIMEOUT_S)

        try:
            job.step("pay", pay)
        except (StepError, CancelledError) as error:
            raised.put(type(error))

    hub.work(mailbox, handler)
    hub.publish(mailbox)
    assert raised.get(timeout=TIMEOUT_S) is CancelledError
