"""The option `check_replay`, and combined waits. test/integration/client/harness.test.ts runs these tests."""

import asyncio
import contextlib
import datetime
import itertools
import sqlite3
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from pydantic import BaseModel, Field, field_validator

from agenthub import AnswerTimeout, App, Retry, StepError

DAY_S = 86400


async def first_of(*calls):
    tasks = [asyncio.ensure_future(call) for call in calls]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return done.pop().result()


def test_concurrent_branches_pass_and_crash_after_each_step(agenthub):
    attempts = {}

    async def handler(task, job):
        async def bill(customer, delay_s):
            await job.step("look up", lambda: asyncio.sleep(delay_s, customer))
            return await job.step("charge", lambda: f"charged {customer}")

        attempts[task.id] = job.attempt
        receipts = await asyncio.gather(bill("ann", 0.05), bill("bob", 0))
        return receipts if await job.ask("Send the receipts?", answer=object) else []

    run = agenthub.run(handler, "type:a", answers=[True], check_replay=True, max_attempts=1, id="order-1")
    assert run.result.json() == ["charged ann", "charged bob"]
    assert list(attempts.values()) == [1, 2, 2, 2, 2]


def test_threads_with_keys_pass(agenthub):
    def handler(task, job):
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda name: job.step("charge", name.upper, key=name), ["ann", "bob"]))

    assert agenthub.run(handler, "type:a", check_replay=True).result.json() == ["ANN", "BOB"]


def test_a_race_passes(agenthub):
    async def handler(task, job):
        vendor = await first_of(job.step("slow", lambda: asyncio.sleep(DAY_S, "a")), job.step("fast", lambda: "b"))
        return await job.step("order", lambda: vendor)

    assert agenthub.run(handler, "type:a", check_replay=True).result.text() == "b"


def test_steps_may_return_new_values_in_each_task(agenthub):
    numbers = itertools.count(1)

    def handler(task, job):
        order = job.step("create", lambda: f"{uuid.uuid4()} no. {next(numbers)} of 1 at {time.time()}")
        job.ask(f"Pay 2 euros for {order}?", answer=object)
        return [task.id, order, job.step("pay", lambda: job.step_key, key=order)]

    assert "no. 1 " in agenthub.run(handler, "type:a", answers=[True], check_replay=True).result.text()


def seat_booking(task, job):
    try:
        job.step("charge", lambda: 1 / (job.attempt - 1 if task.text() == "flaky" else 0))
    except StepError:
        job.step("release", int)
        raise


def test_a_compensation_passes_with_retry_and_waits_for_no_delay(agenthub):
    app = App(step_retry=Retry(max_attempts=3, backoff_s=3600, max_backoff_s=3600))
    app.handler("type:a")(seat_booking)
    run = agenthub.run(app, "type:a", "broken", check_replay=True, check=False)
    assert run.result.outcome == "failed"
    assert [(step.name, step.runs) for step in run.steps] == [("charge", 3), ("release", 1)]


def test_a_compensation_without_retry_is_final(agenthub):
    (app := App(step_retry=False)).handler("type:a")(seat_booking)
    assert agenthub.run(app, "type:a", "flaky", check=False).result.error.startswith("the task is not retried")


def test_a_variable_that_a_step_sets_is_found(agenthub):
    def handler(task, job):
        prices = []
        job.step("plan", int)
        job.step("price", lambda: prices.append(40))
        job.step("pay", lambda: sum(prices))

    with pytest.raises(AssertionError) as failure:
        agenthub.run(handler, "type:a", check_replay=True)
    assert str(failure.value) == (
        "with a crash after step 2 ('price'), the task differs from the undisturbed one:\n"
        "  result of step 'pay': '0' instead of '40'"
    )


def test_a_random_id_outside_a_step_is_found(agenthub):
    def handler(task, job):
        order = str(uuid.uuid4())
        job.step("reserve", lambda: f"reserved {order}")
        job.step("pay", lambda: f"paid {order}")

    with pytest.raises(AssertionError, match=r"(?s)after step 1 \('reserve'\).*result of step 'pay'"):
        agenthub.run(handler, "type:a", check_replay=True)


def test_a_sub_task_that_runs_twice_is_found(agenthub):
    app = App()
    app.handler("type:mail")(lambda task: "sent")

    @app.handler("type:a")
    def handler(task, job):
        job.request("type:mail", {"at": time.time()}).result()
        job.step("log", int)

    with pytest.raises(AssertionError, match="has another payload than in an earlier run"):
        agenthub.run(app, "type:a", check_replay=True)


def test_a_parent_without_steps_is_crashed_after_its_sub_task(agenthub):
    app = App()
    app.handler("type:mail")(lambda task: "sent")
    app.handler("type:right")(lambda task, job: job.request("type:mail", "a").result().text())
    app.handler("type:wrong")(lambda task, job: job.request("type:mail", str(uuid.uuid4())).result().text())

    agenthub.run(app, "type:right", check_replay=True)
    with pytest.raises(AssertionError, match=r"with a crash after sub-task 1 \(type:mail\)"):
        agenthub.run(app, "type:wrong", check_replay=True)


def test_a_task_that_cannot_be_crashed_does_not_pass(agenthub):
    with pytest.raises(AssertionError, match="nothing to check"):
        agenthub.run(lambda task: "done", "type:a", check_replay=True)


def test_a_read_outside_a_step_is_found_once_the_fake_is_reset(agenthub):
    paid = set()

    def handler(task, job):
        if "A-17" not in paid:
            job.step("pay", lambda: paid.add("A-17"))
            job.step("ship", int)

    with pytest.raises(AssertionError, match=r"(?s)two runs without a crash differ.*resets them"):
        agenthub.run(handler, "type:a", check_replay=True)
    with pytest.raises(AssertionError, match=r"after step 1 \('pay'\).* has returned without repeating step"):
        agenthub.run(handler, "type:a", check_replay=paid.clear)


def test_another_question_is_found(agenthub):
    def handler(task, job):
        prices = []
        job.step("price", lambda: prices.append(40))
        job.ask(f"Pay {sum(prices)}?", answer=object)

    with pytest.raises(
        AssertionError, match=r'is held: the task has asked "Pay 40\?", but the handler now asks "Pay 0\?"'
    ):
        agenthub.run(handler, "type:a", answers=lambda question: True, check_replay=True)
    (accepting := App(on_change="continue")).handler("type:a")(handler)
    with pytest.raises(AssertionError, match=r"question: none instead of 'Pay 40\?'"):
        agenthub.run(accepting, "type:a", answers=lambda question: True, check_replay=True)


@pytest.mark.parametrize(("answer", "expected"), [("yes", "yes"), (AnswerTimeout, "too late")])
def test_a_sleep_wins_a_race_only_without_an_answer(agenthub, answer, expected):
    async def handler(task, job):
        return await first_of(job.ask("Sure?", answer=object), job.sleep(DAY_S)) or "too late"

    assert agenthub.run(handler, "type:a", answers=[answer]).result.text() == expected


def test_concurrent_waits_get_their_own_replies_while_a_step_runs(agenthub):
    async def handler(task, job):
        answered = asyncio.Event()
        step = asyncio.ensure_future(job.step("work", answered.wait))
        replies = await asyncio.gather(job.ask("a", answer=object), job.ask("b", answer=object), job.receive("c"))
        answered.set()
        await step
        return replies

    run = agenthub.run(handler, "type:a", answers=lambda question: question.text().upper(), inputs={"c": ["C"]})
    assert run.result.json() == ["A", "B", "C"]


def test_skipped_sleeps_add_up_to_a_deadline(agenthub):
    async def handler(task, job):
        async def poll():
            while True:
                await job.step("poll", int)
                await job.sleep(DAY_S)

        await first_of(poll(), job.sleep(2.5 * DAY_S, key="deadline"))

    assert len(agenthub.run(handler, "type:a").steps) == 3


class Quote(BaseModel):
    order: str = "A-17"
    token: str = Field("", exclude=True)
    _cents: int = 0


class Offer(Quote):
    discount: int = 5


class Doubled(BaseModel):
    euros: int
    double = field_validator("euros")(lambda euros: 2 * euros)


def with_cents():
    quote = Quote()
    quote._cents = 4000
    return [quote]


@pytest.mark.parametrize(
    ("function", "kind", "message"),
    [
        (with_cents, list[Quote], "result[0]._cents would be lost"),
        (lambda: {"a": Offer()}, dict[str, Quote], "result['a'].discount would be lost"),
        (lambda: Doubled(euros=1), Doubled, "its type changes the value in each validation"),
    ],
)
def test_lost_content_fails_the_task(agenthub, function, kind, message):
    def handler(task, job):
        job.step("price", lambda: Doubled(euros=0), result=Doubled)
        with contextlib.suppress(Exception):
            job.step("price", function, result=kind)

    error = agenthub.run(handler, "type:a", check=False).result.error
    assert error.startswith(f"the step 'price' has an invalid result: {message}")


def test_documented_conversions_pass_and_are_listed(agenthub):
    def handler(task, job):
        due = datetime.date(2030, 1, 2)
        loaded = job.step("load", lambda: {"due": due, "pair": (1, 2), 7: None, "same": [1.5]}, result=object)
        assert loaded == {"due": "2030-01-02", "pair": [1, 2], "7": None, "same": [1.5]}
        assert job.step("price", lambda: Quote(token="t"), result=Quote) == Quote()

    assert agenthub.run(handler, "type:a", check_replay=True).changed_results == [
        "step 'load': result.due changes from date to str",
        "step 'load': result.pair changes from tuple to list",
        "step 'load': the key 7 of result changes",
        "step 'price': result.token changes from 't' to ''",
    ]


@pytest.mark.parametrize(
    ("calls", "failure"),
    [
        ("write ask write", r"with a crash after step 2 .*\n  state: none instead of '\(2,\)'"),
        ("write ask sleep", r"without a suspension, .*\n  state: '\(0,\)' instead of none"),
        ("commit ask sleep", None),
    ],
)
def test_a_write_must_be_committed_inside_its_step(agenthub, tmp_path, calls, failure):
    @contextlib.contextmanager
    def transaction():
        with contextlib.closing(sqlite3.connect(tmp_path / "db")) as db, db:
            yield db

    def execute(*statement):
        with transaction() as db:
            return db.execute(*statement).fetchall()

    def handler(task, job):
        insert = "insert into ledger values (?)"
        with transaction() as db:
            actions = {
                "write": lambda row: job.step("write", lambda: db.execute(insert, row).rowcount),
                "commit": lambda row: job.step("write", lambda: execute(insert, row)),
                "ask": lambda _: job.ask("Pay?", answer=object),
                "sleep": lambda _: job.sleep(DAY_S),
            }
            for number, call in enumerate(calls.split()):
                actions[call]([number])

    execute("create table ledger (entry)")
    with pytest.raises(AssertionError, match=failure) if failure else contextlib.nullcontext():
        agenthub.run(
            handler,
            "type:a",
            answers=[True],
            check_replay=lambda: execute("delete from ledger"),
            read_state=lambda: execute("select * from ledger"),
        )
        assert execute("select * from ledger") == [(0,)]


def test_state_is_read_only_for_the_replay_check(agenthub):
    with pytest.raises(ValueError, match="read_state must be None without check_replay"):
        agenthub.run(seat_booking, "type:a", read_state=list)
