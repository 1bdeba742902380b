"""The fixture `agenthub`. test/e2e/testing-tools.test.ts runs the tests of this folder."""

import asyncio
import contextvars
import threading
import traceback

import pytest
from pydantic import BaseModel

from agenthub import (
    OUTAGE_RETRY,
    AnswerTimeout,
    App,
    Hub,
    PermanentError,
    RetryLater,
    StepError,
    TaskFailedError,
    current_job,
)
from agenthub._workers.step_methods import adapter_step
from agenthub.testing import Harness

DAY_S = 86400

app = App()


class Refund(BaseModel):
    euros: int


def plan():
    current_job().report_cost(7)
    yield "Let me see. "
    return 40


def pay():
    yield "Paid. "
    return current_job().step_key


@app.handler("type:sync")
def refund(question: str, job) -> Refund:
    euros = job.step("plan", plan)
    job.step("policy", lambda: job.request("type:policy", question).result().text())
    if not job.ask(f"Refund {euros} euros?", answer=bool):
        return Refund(euros=0)
    job.sleep(DAY_S)
    job.step("pay", pay)
    job.emit("Bye.")
    return Refund(euros=euros)


@app.handler("type:async")
async def refund_async(question: str, job):
    async def ask_policy():
        return (await job.request("type:policy", question)).text()

    euros = await job.step("plan", plan)
    await job.step("policy", ask_policy)
    if not await job.ask(f"Refund {euros} euros?", answer=bool):
        return Refund(euros=0)
    await job.sleep(DAY_S)
    await job.step("pay", pay)
    await job.emit("Bye.")
    return Refund(euros=euros)


@app.handler("type:policy")
async def policy(question: str, job) -> str:
    await job.sleep(DAY_S)
    answer = await job.ask(f"Allowed: {question}", answer=object)
    job.report_cost(5)
    return answer


def runs_of(run):
    return [(step.name, step.runs) for step in run.steps]


def check_refund(run):
    assert run.result.json() == {"euros": 40}
    assert runs_of(run) == [("plan", 1), ("policy", 1), ("pay", 1)]
    assert (run.steps[0].result.json(), run.steps[0].cost, run.steps[1].result.text()) == (40, 7, "yes")
    assert [question.text() for question in run.questions] == ["Allowed: Hi", "Refund 40 euros?"]
    assert (run.output, run.cost) == ("Let me see. Paid. Bye.", 12)


@pytest.mark.parametrize("crash_after", [None, 1, 2, 3])
@pytest.mark.parametrize("mailbox", ["type:sync", "type:async"])
def test_a_run_ends_the_same_after_a_crash_at_any_step(agenthub, mailbox, crash_after):
    run = agenthub.run(app, mailbox, "Hi", answers=["yes", True], crash_after=crash_after)
    check_refund(run)
    assert run.result.attempts == (2 if crash_after else 1)


@pytest.mark.parametrize("mailbox", ["type:sync", "type:async"])
def test_an_async_test_awaits_the_run(agenthub, mailbox):
    check_refund(asyncio.run(agenthub.run_async(app, mailbox, "Hi", answers=["yes", True], crash_after=1)))


def test_async_handlers_use_the_loop_of_an_async_test_and_one_loop_in_sync_tests(agenthub):
    loops = []

    async def handler(task):
        loops.append(asyncio.get_running_loop())

    async def async_test():
        with pytest.raises(RuntimeError, match="await `run_async`"):
            agenthub.run(handler, "type:a")
        await agenthub.run_async(handler, "type:a")
        assert loops.pop() is asyncio.get_running_loop()

    asyncio.run(async_test())
    agenthub.run(handler, "type:a")
    agenthub.run(handler, "type:a")
    assert loops[0] is loops[1]


def test_a_cancelled_run_ends_its_handler_and_refuses_a_concurrent_one(agenthub):
    async def async_test():
        started, ended = asyncio.Event(), asyncio.Event()

        async def handler(task):
            started.set()
            try:
                await asyncio.Future()
            finally:
                ended.set()

        running = asyncio.create_task(agenthub.run_async(handler, "type:a"))
        await started.wait()
        with pytest.raises(RuntimeError, match="one run at a time"):
            await agenthub.run_async(handler, "type:a")
        running.cancel()
        await asyncio.wait([running])
        assert running.cancelled() and ended.is_set()

    asyncio.run(async_test())


@pytest.mark.parametrize("caught", [Exception, BaseException])
def test_no_except_clause_makes_a_crash_an_outcome(agenthub, caught):
    def inner(job):
        try:
            return job.step("inner", lambda: "done")
        except caught:
            raise PermanentError("recorded") from None

    def handler(task, job):
        try:
            return job.step("outer", lambda: inner(job))
        except caught:
            return "fallback"

    run = agenthub.run(handler, "type:a", crash_after=1)
    assert run.result.text() == "done"
    assert runs_of(run) == [("inner", 1), ("outer", 2)]
    assert [event.state for event in run.events if event.kind == "step"] == ["succeeded"] * 2


def test_a_crash_cuts_off_concurrent_steps_and_their_output(agenthub):
    keys = []

    async def handler(task, job):
        started = asyncio.Event()

        async def slow():
            keys.append(job.step_key)
            await job.emit(f"attempt {job.attempt}")
            started.set()
            if job.attempt == 1:
                await asyncio.Future()

        async with asyncio.TaskGroup() as group:
            group.create_task(job.step("slow", slow))
            group.create_task(job.step("fast", started.wait))

    run = agenthub.run(handler, "type:a", crash_after=1)
    assert runs_of(run) == [("fast", 1), ("slow", 2)]
    assert run.output == "attempt 2"
    assert keys[1] == keys[0]


def test_a_crash_after_a_failed_step_keeps_its_error(agenthub):
    def handler(task, job):
        try:
            job.step("divide", lambda: 1 / 0)
        except StepError as error:
            job.step("fallback", int)
            return error.type

    run = agenthub.run(handler, "type:a", crash_after=1)
    assert run.result.text() == "ZeroDivisionError"
    assert runs_of(run) == [("divide", 5), ("fallback", 1)]
    assert run.steps[0].state == "failed"


def test_a_crash_uses_an_attempt(agenthub):
    with pytest.raises(TaskFailedError):
        agenthub.run(lambda task, job: job.step("a", int), "type:a", crash_after=1, max_attempts=1)


def test_a_retry_waits_neither_for_a_back_off_nor_for_retry_later(agenthub):
    errors = [ConnectionError(), RetryLater(DAY_S, hold_mailbox=True), ConnectionError()]

    def flaky():
        if errors:
            raise errors.pop()

    run = agenthub.run(lambda task, job: job.step("flaky", flaky), "type:a", backoff_s=DAY_S)
    assert runs_of(run) == [("flaky", 4)]
    assert run.steps[0].state == "succeeded"


@pytest.mark.parametrize("role", ["handler", "model"])
def test_an_outage_is_an_ordinary_failure(agenthub, role):
    calls = []

    def down():
        calls.append(role)
        raise ConnectionError("down")

    with pytest.raises(TaskFailedError, match="down"):
        agenthub.run(lambda task, job: adapter_step(job, role, "model", down, retry=OUTAGE_RETRY), "type:a")
    assert len(calls) == 5


def test_inputs_and_timeouts_are_scripted(agenthub):
    def attempt(wait, what, timeout_s):
        try:
            return wait(what, timeout_s=timeout_s)
        except AnswerTimeout:
            return "timeout"

    def handler(task, job):
        waits = (lambda text, **options: job.ask(text, answer=object, **options), "Sure?"), (job.receive, "payment")
        return [attempt(*wait, timeout_s) for wait in waits for timeout_s in (DAY_S, 0.001)]

    run = agenthub.run(handler, "type:a", answers=[AnswerTimeout, None], inputs={"payment": [AnswerTimeout, "card"]})
    assert run.result.json() == ["timeout", None, "timeout", "card"]
    assert len(run.questions) == 2


def test_a_function_answers_concurrent_sub_tasks_except_those_that_the_parent_answers(agenthub):
    fan_out = App()
    fan_out.handler("type:policy")(policy)

    @fan_out.handler("type:root")
    def root(task, job):
        requests = [job.request("type:policy", name) for name in "abc"]
        requests.append(job.request("type:policy", "d", on_question=lambda question: "own"))
        requests.append(fan_out.hub.request("type:policy", "e", on_question=lambda question: "outside"))
        return [request.result().text() for request in requests]

    run = agenthub.run(fan_out, "type:root", answers=lambda question: question.text()[-1].upper())
    assert run.result.json() == ["A", "B", "C", "own", "outside"]


def test_another_handler_may_send_an_input(agenthub):
    shop = App()

    @shop.handler("type:order")
    def order(task, job):
        job.publish("type:provider", task.id)
        return job.receive("payment")

    @shop.handler("type:provider")
    def provider(order_id: str):
        shop.hub.answer("type:order", order_id, "card", name="payment").result()

    assert agenthub.run(shop, "type:order").result.text() == "card"


def test_a_sub_task_that_waits_for_an_input_is_named(agenthub):
    def handler(task, job):
        return job.receive("payment") if task.parent else job.request("type:a").result()

    assert agenthub.run(handler, "type:a", inputs={"payment": ["card"]}).result.text() == "card"
    with pytest.raises(AssertionError, match="type:a waits for the input 'payment'"):
        agenthub.run(handler, "type:a")


def test_a_handler_that_suspends_by_hand_gets_each_answer(agenthub):
    def handler(task, job):
        if len(job.inputs) < 2:
            job.suspend("More?", answerers=["group:clerks"])
        return [each.text() for each in job.inputs]

    run = agenthub.run(handler, "type:a", answers=["a", "b"])
    assert run.result.json() == ["a", "b"]
    assert [list(each) for each in run.answerers] == [["group:clerks"]] * 2


def ask(task, job):
    return job.ask("Sure?", answer=bool)


def loop_forever(task, job):
    raise RetryLater(1, "still busy")


@pytest.mark.parametrize(
    ("handler", "options", "message"),
    [
        (ask, {}, r"type:a asks 'Sure\?', but question 1 has no answer"),
        (ask, {"answers": [True, False]}, r"the answers \[False\] were not asked for; the questions were: 'Sure\?'"),
        (ask, {"answers": ["perhaps"]}, r"the broker refuses 'perhaps' for 'Sure\?'"),
        (ask, {"answers": [AnswerTimeout]}, "can't time out, because type:a sets no timeout_s"),
        (ask, {"answers": [True], "inputs": {"payment": [1]}}, r"the inputs {'payment': \[1\]} were not received"),
        (ask, {"answers": [True], "crash_after": 1}, "crash_after=1 was not reached: the task has ended after 0 steps"),
        (lambda task, job: job.receive("payment"), {}, "type:a waits for the input 'payment'"),
        (lambda task, job: job.request("type:b").result(), {}, "type:b has no handler; the app handles type:a"),
        (app, {}, "type:a has no handler; the app handles type:sync, type:async, type:policy"),
        (loop_forever, {"timeout_s": 0.05}, "has not ended within timeout_s=0.05"),
    ],
)
def test_a_mistake_fails_the_test_and_leaves_no_task_for_the_next_run(agenthub, handler, options, message):
    with pytest.raises(AssertionError, match=message):
        agenthub.run(handler, "type:a", serial_key="k", **options)
    assert agenthub.run(lambda task: "next", "type:a", serial_key="k").result.text() == "next"


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"answers": "yes"}, r"answers must be a list .* \['yes'\]"),
        ({"inputs": {"payment": "card"}}, r"inputs\['payment'\] must be a list"),
        ({"inputs": ["card"]}, "inputs must be a dict"),
        ({"crash_after": 0}, "crash_after must be the number of a step"),
        ({"crash_after": True}, "crash_after must be the number of a step"),
        ({"answer": [True]}, "unknown option answer; the options are .*budget, answers"),
        ({"answers": lambda question: int(question.text())}, "invalid literal"),
    ],
)
def test_an_invalid_option_is_named(agenthub, options, message):
    with pytest.raises((TypeError, ValueError), match=message):
        agenthub.run(ask, "type:a", **options)


def test_a_forgotten_await_is_named_instead_of_the_invalid_result(agenthub):
    async def refund(task, job) -> Refund:
        return {"euros": job.step("plan", lambda: 40)}

    result = agenthub.run(refund, "type:a", check=False).result
    assert result.error.startswith("job.step('plan') was never awaited") and result.attempts == 1


def test_a_failure_has_the_tracebacks_of_the_handler_and_its_sub_task(agenthub):
    failing = App()

    @failing.handler("type:parent")
    def parent(task, job):
        job.step("plan", int)
        return job.request("type:child").result()

    @failing.handler("type:child")
    async def child(task):
        return {}["missing"]

    with pytest.raises(TaskFailedError) as failure:
        agenthub.run(failing, "type:parent")
    printed = "".join(traceback.format_exception(failure.value))
    assert 'return {}["missing"]' in printed and 'job.request("type:child")' in printed

    run = agenthub.run(failing, "type:parent", check=False)
    assert run.result.outcome == "failed"
    assert runs_of(run) == [("plan", 1)]


def test_a_handler_that_exits_does_not_end_the_shared_loop(agenthub):
    async def handler(task, job):
        if job.attempt == 1:
            raise SystemExit

    assert agenthub.run(handler, "type:a").result.attempts == 2


def test_an_estimate_counts_as_cost_and_against_the_budget(agenthub):
    assert agenthub.run(lambda task, job: job.step("model", int, cost=10), "type:a", budget=10).cost == 10
    with pytest.raises(TaskFailedError, match="budget"):
        agenthub.run(lambda task, job: job.step("model", int, cost=11), "type:a", budget=10)


def test_a_restricted_question_is_asked_once(agenthub):
    run = agenthub.run(
        lambda task, job: job.ask("Pay?", answer=object, answerers=["group:clerks"]), "type:a", answers=[True]
    )
    assert (run.result.json(), run.answerers) == (True, [["group:clerks"]])


def test_handlers_get_the_context_variables_of_the_test(agenthub):
    model = contextvars.ContextVar("model", default="real")

    async def typed(refund: Refund):
        return model.get()

    model.set("fake")
    assert agenthub.run(typed, "type:a", {"euros": 1}).result.text() == "fake"
    assert agenthub.run(lambda task: model.get(), "type:a").result.text() == "fake"


def test_a_plain_hub_shares_the_namespace_of_the_test_and_no_other(agenthub, agenthub_broker):
    def handler(task, job):
        job.publish("type:audit", detached=True).result()
        return job.request("type:stub").result()

    with Hub() as hub:
        hub.work("type:stub", lambda task, job: "stubbed")
        assert agenthub.run(handler, "type:a").result.text() == "stubbed"
        assert [task.mailbox for task in hub.list_tasks("type:audit")] == ["type:audit"]
    with Harness(agenthub_broker.address) as later, Hub(namespace=later.namespace) as hub:
        assert list(hub.list_tasks()) == []


def test_a_run_waits_for_the_end_of_an_aborted_handler(agenthub):
    started, ended = threading.Event(), threading.Event()
    tree = App()

    @tree.handler("type:parent")
    def parent(task, job):
        job.publish("type:child")
        started.wait()

    @tree.handler("type:child")
    def child(task, job):
        started.set()
        job.aborted.wait()
        ended.set()

    agenthub.run(tree, "type:parent")
    assert ended.is_set()


def test_an_app_that_is_running_is_refused(agenthub):
    async def async_test():
        async with app:
            await agenthub.run_async(app, "type:sync")

    with pytest.raises(RuntimeError, match="the app is running already"):
        asyncio.run(async_test())


def test_nothing_connects_while_fixtures_may_change_the_environment(agenthub_broker):
    before = set(threading.enumerate())
    with Harness(agenthub_broker.address):
        assert set(threading.enumerate()) <= before
