"""A run repeats its recorded calls before it makes a new one, or returns. `changed` shows where a task would be held."""

import asyncio
import contextlib
import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from functools import partial

import pytest
from replaying import HOUR_S, run_task, value_of
from waiting import TIMEOUT_S, state_of, until

from agenthub import PermanentError, Retry, RetryLater, StepError
from agenthub._workers.step_methods import adapter_step
from agenthub._workers.steps.recorder import Recorder
from agenthub.frameworks._shared.steps import recorded_step
from agenthub.v1.admin_pb2 import ReplayDeadLettersRequest, ReplayFromStepRequest


def in_turn(*functions):
    """A handler whose runs call the functions one after the other."""
    remaining = list(functions)

    async def handler(task, job):
        await remaining[0](job)
        remaining.pop(0)
        if remaining:
            raise RetryLater(0.001)
        return "done"

    return handler


def steps(*calls):
    """Each call is a name, or a name and a key with a colon between them."""

    async def function(job):
        for name, _, key in (each.partition(":") for each in calls):
            await (job.sleep(0, key=key) if name == "sleep" else job.step(name, lambda: None, key=key))

    return function


def messages(hub, mailbox, stream):
    found = hub.get_task(mailbox, stream.id, include_history=True).result(TIMEOUT_S)
    return [each.message for each in found.replay_warnings]


@pytest.fixture
def replay(hub, mailbox, impatient):
    accepting = {"on_change": "continue"}
    return lambda handler, **more: asyncio.run(run_task(hub, mailbox, handler, options=accepting, **more))


def test_the_warning_names_both_steps(replay, hub, mailbox):
    stream = replay(in_turn(steps("load", "charge:7"), steps("load", "pay", "ship")))
    value_of(stream, "changed")
    [message] = messages(hub, mailbox, stream)
    assert message.startswith(
        'step("pay") is new to this task, but the handler has not repeated step("charge") with the key "7"'
    )


@pytest.mark.parametrize(
    ("first", "second", "warnings"),
    [
        ("charge", "charge:7", ["changed"]),
        ("charge:7", "charge", ["changed"]),
        ("send send", "send report", ["changed"]),
        ("send send", "send send send", []),
        ("a b", "c b a", ["changed"]),
        ("a b", "b a c", []),
        ("a b", "b", ["changed"]),
        ("notify:1", "notify:2 ship", []),
        ("pay:1 mail:1 pay:2", "pay:2 mail:2", []),
        ("pay:1 mail:1", "pay:1 send:1", ["changed"]),
        ("load pay:1", "pay:2", ["changed"]),
        ("load:1 load:2 pay:1", "load:2 load:1 pay:2 mail:2 pay:1 mail:1", []),
        ("load:1 load:2 pay:1", "load:1 load:2 pay:2 report", []),
        ("sleep:a ann:1 sleep:b", "sleep:a bob:2 sleep:b", ["changed"]),
    ],
)
def test_only_the_calls_of_other_items_may_be_left_out(replay, first, second, warnings):
    value_of(replay(in_turn(steps(*first.split()), steps(*second.split()))), *warnings)


def test_an_accepted_change_needs_no_second_acceptance(replay):
    value_of(replay(in_turn(steps("charge"), steps("pay"), steps("pay", "ship"))), "changed")


@pytest.mark.parametrize("has_journal", [False, True])
@pytest.mark.parametrize(("key", "warnings"), [("", ["changed"]), ("pay", [])])
def test_a_sub_task_with_another_payload_is_a_new_call(replay, mailbox, has_journal, key, warnings):
    async def handler(task, job):
        if has_journal:
            await job.step("load", int)
        await job.request(f"{mailbox}-child", job.attempt, key=key)
        assert job.attempt > 1

    value_of(replay(handler, workers={"child": lambda task, job: None}), *warnings)


def test_the_sub_tasks_of_a_journal_without_markers_are_found(replay, mailbox, monkeypatch):
    async def handler(task, job):
        await job.cleanup(f"{mailbox}-child", 1)
        await job.request(f"{mailbox}-child", 2)
        await job.step("ship", int)
        monkeypatch.undo()
        assert job.attempt > 1

    monkeypatch.setattr(Recorder, "mark", lambda *_: None)
    value_of(replay(handler, workers={"child": lambda task, job: None}))


def test_a_new_call_waits_for_a_slow_branch(run):
    delays = [0.6]

    async def handler(task, job):
        async def draft():
            await asyncio.sleep(delays.pop() if delays else 0)
            await job.step("draft", int)

        async def ask():
            await asyncio.sleep(0.02)
            await job.ask("Send?", answer=bool)

        await asyncio.gather(draft(), ask())

    value_of(run(handler, answers=[True]))


def test_a_step_may_begin_again_beside_a_question(run):
    errors = [RetryLater(0.001)]

    async def handler(task, job):
        async def fetch():
            if errors:
                raise errors.pop()

        fetched = asyncio.create_task(job.step("fetch", fetch))
        return [await job.ask("Send?", answer=bool), await fetched]

    assert value_of(run(handler, answers=[True])) == [True, None]


def test_a_semaphore_may_admit_another_item_to_a_step_and_a_sleep(run, effects):
    orders = ["ab"]

    async def handler(task, job):
        semaphore = asyncio.Semaphore(1)

        async def process(item):
            async with semaphore:
                await job.step("send", effects.does(item), key=item)
                await job.sleep(0.01, key=item)

        await asyncio.gather(*map(process, orders.pop() if orders else "ba"))

    value_of(run(handler))
    assert effects == {"a": 1, "b": 1}


@pytest.fixture
def slow_threads(monkeypatch):
    """How long a thread takes to make its first call in a later run. That is longer than any pause after an outcome."""
    monkeypatch.setattr("agenthub._steps.time_limits.STALL_DELAY_S", 1)
    monkeypatch.setattr("agenthub._steps.time_limits.MAX_PATIENCE_S", 1)
    monkeypatch.setattr("agenthub._steps.time_limits.OPTIONAL_CALL_DELAY_S", 1)
    return 0.2


def test_a_race_keeps_its_winner_after_a_semaphore_has_admitted_another_item(run, effects, slow_threads):
    winners = []

    def handler(task, job):
        is_first, has_begun, has_won = not winners, threading.Event(), threading.Event()

        def fast():
            time.sleep(0 if is_first else slow_threads)
            return job.step("fast", lambda: has_begun.wait(TIMEOUT_S) and "fast")

        def slow():
            return job.step("slow", lambda: has_begun.set() or (has_won.wait(TIMEOUT_S) and "slow"))

        with ThreadPoolExecutor(2) as pool:
            for item in "ab" if is_first else "ba":
                pool.submit(job.bind(job.step), "send", effects.does(item), key=item).result()
            winners.append(next(as_completed([pool.submit(job.bind(each)) for each in (slow, fast)])).result())
            has_won.set()
        if is_first:
            raise RetryLater(0.001)

    value_of(run(handler))
    assert winners == ["fast", "fast"]


def test_the_next_try_gets_the_winner_of_a_race_after_the_call_of_the_loser(run, effects, slow_threads):
    def handler(task, job):
        def book():
            is_first, has_begun, has_won = not effects, threading.Event(), threading.Event()

            def loser():
                if not has_won.wait(0 if is_first else slow_threads):
                    job.step("loser", lambda: has_begun.set() or has_won.wait(TIMEOUT_S))

            with ThreadPoolExecutor(2) as pool:
                pool.submit(job.bind(loser))
                pool.submit(job.bind(job.step), "winner", lambda: has_begun.wait(TIMEOUT_S)).result()
                has_won.set()
            effects.does("book", failures=1)()

        job.step("book", book, retry=Retry(2, backoff_s=0.001))

    value_of(run(handler))


def test_the_loser_of_a_race_may_be_cancelled_in_a_new_call(run, effects):
    delays = [HOUR_S]

    async def handler(task, job):
        async def loser():
            await asyncio.sleep(delays.pop() if delays else 0)
            await job.step("late", effects.does("late"))

        async with asyncio.TaskGroup() as group:
            losing = group.create_task(loser())
            await asyncio.sleep(0.1)
            losing.cancel()
        await job.sleep(0)

    value_of(run(handler))
    assert effects == {}


@pytest.mark.parametrize("runs", [1, 2])
def test_the_inner_steps_of_this_run_do_not_count_as_omitted(replay, runs):
    async def last(job):
        await job.step("load", lambda: None)
        await job.step("order", lambda: steps("charge", "ship")(job))

    value_of(replay(in_turn(*[steps("load"), last][-runs:])))


def paying(job, done):
    def pay():
        done.append("pay" if done else "busy")
        if done == ["busy"]:
            raise RetryLater(0.001)

    return job.step("pay", pay)


@pytest.mark.parametrize("is_in_step", [False, True])
@pytest.mark.parametrize("reaction", ["return", "raise", "step", "publish", "save", "loop", "refused", "wait"])
def test_a_step_runs_again_after_retry_later_whatever_follows(run, mailbox, reaction, is_in_step):
    done = []

    async def work(job):
        if reaction == "wait":
            paid = asyncio.ensure_future(job.receive("paid"))
            with contextlib.suppress(RetryLater):
                await paying(job, done)
                return paid.cancel()
            await paid
        for _ in itertools.count() if reaction == "loop" else ():
            with contextlib.suppress(RetryLater):
                return await paying(job, done)
        try:
            await paying(job, done)
        except RetryLater:
            match reaction:
                case "raise":
                    raise ValueError("failed") from None
                case "step":
                    await job.step("unlock", lambda: done.append("unlock"))
                case "publish":
                    await job.publish(f"{mailbox}-undo")
                case "save":
                    await job.save("skip")
                case "refused":
                    with contextlib.suppress(RetryLater):
                        await job.step("unlock", lambda: None)
                    raise PermanentError("failed") from None
        return None

    async def handler(task, job):
        if job.state is None:
            await (job.step("outer", lambda: work(job)) if is_in_step else work(job))
        return "done"

    assert (value_of(run(handler, max_attempts=1)), done) == ("done", ["busy", "pay"])


def test_a_handler_may_give_up_after_retry_later(run):
    done = []

    async def handler(task, job):
        try:
            await paying(job, done)
        except RetryLater:
            raise PermanentError("too late") from None

    assert (run(handler).result.error, done) == ("too late", ["busy"])


@pytest.mark.parametrize("undo", ["step", "publish", "sleep"])
@pytest.mark.parametrize("after", ["charge", ""])
@pytest.mark.parametrize("read", ["step_key", "step_attempt", "is_last_step_attempt"])
def test_the_next_try_repeats_a_compensation_unless_it_knows_its_try(replay, mailbox, undo, after, read):
    done = []

    async def handler(task, job):
        async def book():
            await steps("reserve")(job)
            if not done:
                await (job.publish(f"{mailbox}-undo") if undo == "publish" else steps(undo)(job))
                done.append(getattr(job, read))
                raise ConnectionError
            await steps(*after.split())(job)

        await job.step("book", book, retry=Retry(backoff_s=0.001))
        return "done"

    value_of(replay(handler), *["changed"][: read == "step_key"])


def test_an_adapter_must_repeat_its_keys(replay):
    keys = itertools.count()

    async def tool(job):
        await adapter_step(job, "framework", "refund", lambda: None, key=str(next(keys)))

    value_of(replay(in_turn(tool, tool)), "changed")


@pytest.mark.parametrize(("retry", "warnings"), [(False, ["changed"]), (True, [])])
def test_only_the_next_try_of_a_step_may_call_other_steps(replay, effects, retry, warnings):
    async def handler(task, job):
        async def upload():
            await job.step("mirror" if job.step_attempt > 1 or effects else "origin", lambda: None)
            # A failed try with output ends its run.
            await job.emit("uploading")
            effects.does("upload", failures=1)()

        await job.step("upload", upload, retry=retry and Retry(backoff_s=0.001))

    value_of(replay(handler), *warnings)


def test_the_steps_inside_the_next_try_may_call_other_steps_too(replay, effects):
    async def handler(task, job):
        async def upload(attempt):
            await job.step("mirror" if attempt > 1 else "origin", lambda: None)
            await job.emit("uploading")
            effects.does("upload", failures=1)()

        async def publish():
            await job.step("upload", partial(upload, job.step_attempt), retry=False)

        await job.step("publish", publish, retry=Retry(backoff_s=0.001))

    value_of(replay(handler))


def test_the_details_of_a_large_error_are_not_needed_after_a_success(replay, effects):
    async def handler(task, job):
        async def tool():
            effects["tool"] += 1
            if effects["tool"] == 1:
                raise ValueError("<p>" * 5000)
            await job.step("charge", lambda: None)

        await recorded_step(job, "tool", tool)

    value_of(replay(handler))


def test_a_handler_with_a_saved_state_may_omit_steps(replay):
    async def first(job):
        await job.step("load", lambda: None)
        await job.save("loaded")

    value_of(replay(in_turn(first, steps("ship"))))


def test_a_replay_from_a_step_may_take_another_path(hub, mailbox):
    plans = ["refund", "replace"]

    def handler(task, job):
        job.step("load", lambda: None)
        job.step(job.step("plan", lambda: plans.pop(0)), lambda: None)
        if plans:
            raise PermanentError("the plan is wrong")
        return "done"

    hub.work(mailbox, handler)
    stream = hub.stream(mailbox, retain=True)
    *_, failure = stream
    request = ReplayFromStepRequest(mailbox=mailbox, task_ids=[stream.id], step="plan")
    preview = hub._link.call(lambda: hub._link.admin.ReplayFromStep, request)
    request.confirmations.append(preview.tasks[0].confirmation)
    hub._link.call(lambda: hub._link.admin.ReplayFromStep, request)
    *_, end = hub.events(mailbox, stream.id, after=failure.number)
    assert end.result.text() == "done"
    assert messages(hub, mailbox, stream) == []


@pytest.mark.parametrize(("later", "outcome"), [("tool", "succeeded"), ("model tool", "failed"), ("own", "failed")])
def test_an_error_is_final_if_work_may_have_compensated_for_it(run, effects, later, outcome):
    async def handler(task, job):
        try:
            await adapter_step(job, "framework", "charge", effects.does("charge", failures=1))
        except StepError:
            for name in later.split():
                await adapter_step(job, {"own": "handler", "tool": "framework"}.get(name, name), name, int)
            raise

    result = run(handler).result
    assert (result.outcome, effects["charge"]) == (outcome, 1 if outcome == "failed" else 2)
    assert result.error.startswith("the task is not retried") == (outcome == "failed")


def test_a_replayed_dead_letter_repeats_its_sub_tasks(hub, mailbox, effects):
    def handler(task, job):
        job.request(f"{mailbox}-child", 1).result()
        job.step("charge", effects.does("charge", failures=1), retry=1)

    hub.work(f"{mailbox}-child", lambda task, job: effects.does("child")())
    hub.work(mailbox, handler)
    assert hub.request(mailbox, id="a", retain=True).exception(TIMEOUT_S)
    hub._link.call(lambda: hub._link.admin.ReplayDeadLetters, ReplayDeadLettersRequest(mailbox=mailbox))
    until(lambda: state_of(hub, mailbox, "a") == "succeeded")
    assert effects == {"child": 1, "charge": 2}


def test_the_steps_of_a_callback_need_not_be_repeated(replay, mailbox):
    async def child(task, job):
        return await job.ask("Which?", answer=object)

    async def request(job):
        async def on_question(question):
            return await job.step("choose", lambda: "this")

        await job.request(f"{mailbox}-child", on_question=on_question)

    async def second(job):
        await request(job)
        await job.step("report", lambda: None)

    value_of(replay(in_turn(request, second), workers={"child": child}))
