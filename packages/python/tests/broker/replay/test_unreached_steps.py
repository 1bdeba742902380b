"""The warning for a replay that runs a new step, and leaves out one that had succeeded."""

import asyncio
import contextlib
import itertools

import pytest
from replaying import run_task, value_of
from waiting import TIMEOUT_S

from agenthub import PermanentError, Retry, RetryLater, StepError
from agenthub._workers.step_methods import adapter_step
from agenthub.frameworks._shared.steps import recorded_step
from agenthub.v1.admin_pb2 import ReplayFromStepRequest


def in_turn(*functions):
    """A handler whose runs call the functions one after the other."""
    remaining = list(functions)

    async def handler(task, job):
        await remaining.pop(0)(job)
        if remaining:
            raise RetryLater(0.001)
        return "done"

    return handler


def steps(*calls):
    """Each call is a name, or a name and a key with a colon between them."""

    async def function(job):
        for name, _, key in (each.partition(":") for each in calls):
            await job.step(name, lambda: None, key=key)

    return function


def messages(hub, mailbox, stream):
    found = hub.get_task(mailbox, stream.id, include_history=True).result(TIMEOUT_S)
    return [each.message for each in found.replay_warnings]


@pytest.fixture
def replay(hub, mailbox):
    return lambda handler, **options: asyncio.run(run_task(hub, mailbox, handler, **options))


def test_the_warning_names_both_steps(replay, hub, mailbox):
    stream = replay(in_turn(steps("load", "charge:7"), steps("load", "pay", "ship")))
    value_of(stream, "unreached")
    [message] = messages(hub, mailbox, stream)
    assert message == (
        'step("pay") has run, but step("charge") with the key "7", which had succeeded in an earlier run, was not '
        'called; check whether an effect was repeated (see "Steps that a replay leaves out")'
    )


@pytest.mark.parametrize(
    ("first", "second", "warnings"),
    [
        ("charge", "charge:7", ["unreached"]),
        ("charge:7", "charge", ["unreached"]),
        ("send send", "send report", ["unreached"]),
        ("send send", "send send send", []),
        ("a b", "c b a", []),
        ("a b", "b", []),
        ("notify:1", "notify:2 ship", []),
    ],
)
def test_it_needs_a_new_step_and_an_omitted_one(replay, first, second, warnings):
    value_of(replay(in_turn(steps(*first.split()), steps(*second.split()))), *warnings)


@pytest.mark.parametrize(
    ("runs", "warnings"),
    [
        ("charge, pay wait, pay wait", ["unreached"]),
        ("load charge, load pay wait, load pay wait ship", ["unreached"]),
        ("charge, pay wait, pay wait wait, pay wait wait", ["unreached"]),
        ("a b, b wait, b wait", []),
        ("a, a b, b", []),
        ("a, a b, b wait, b wait", []),
        ("a, b a wait, b a wait", []),
        ("a, a b wait, b wait", ["early_return"]),
    ],
)
def test_a_new_step_counts_after_the_wait_that_has_ended_its_run(replay, hub, mailbox, runs, warnings):
    remaining = runs.split(", ")

    async def handler(task, job):
        for name in remaining.pop(0).split():
            await (job.sleep(0.001) if name == "wait" else job.step(name, lambda: None))
        if remaining:
            raise RetryLater(0.001)
        return "done"

    stream = replay(handler)
    value_of(stream, *warnings)
    if "unreached" in warnings:
        assert messages(hub, mailbox, stream)[0].startswith('step("pay") has run, but step("charge")')


@pytest.mark.parametrize("runs", [1, 2])
def test_the_inner_steps_of_this_run_do_not_count_as_omitted(replay, runs):
    async def last(job):
        await job.step("load", lambda: None)
        await job.step("order", lambda: steps("charge", "ship")(job))

    value_of(replay(in_turn(*[steps("load"), last][-runs:])))


def test_an_adapter_must_repeat_its_keys(replay):
    keys = itertools.count()

    async def tool(job):
        await adapter_step(job, "framework", "refund", lambda: None, key=str(next(keys)))

    value_of(replay(in_turn(tool, tool)), "unreached")


@pytest.mark.parametrize(("retry", "warnings"), [(False, ["unreached"]), (True, [])])
def test_only_the_next_try_of_a_step_may_call_other_steps(replay, effects, retry, warnings):
    async def handler(task, job):
        async def upload():
            await job.step("mirror" if effects else "origin", lambda: None)
            # A failed try with output ends its run.
            await job.emit("uploading")
            effects.does("upload", failures=1)()

        await job.step("upload", upload, retry=retry and Retry(backoff_s=0.001))

    value_of(replay(handler), *warnings)


def test_the_steps_inside_the_next_try_may_call_other_steps_too(replay, effects):
    async def handler(task, job):
        async def upload():
            await job.step("mirror" if effects else "origin", lambda: None)
            await job.emit("uploading")
            effects.does("upload", failures=1)()

        await job.step("publish", lambda: job.step("upload", upload, retry=False), retry=Retry(backoff_s=0.001))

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


def test_the_warning_does_not_fail_the_replay_check(agenthub, caplog):
    alerts = []

    def handler(task, job):
        if not alerts:
            job.step("alert", lambda: alerts.append("not ready"))
            raise RetryLater(0.001)
        return job.step("ship", lambda: "done")

    assert agenthub.run(handler, "type:a", check_replay=alerts.clear).result.text() == "done"
    assert "(unreached)" in caplog.text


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


def test_a_compensation_need_not_be_repeated(replay, effects):
    async def handler(task, job):
        await job.step("reserve", lambda: None)
        try:
            await job.step("ship", effects.does("ship", failures=1), retry=False)
        except StepError:
            await job.step("apologize", lambda: None)
            raise

    stream = replay(handler)
    assert effects == {"ship": 2}
    value_of(stream, "discarded")


def test_a_branch_that_nobody_waits_for_need_not_get_as_far(replay):
    async def first(job):
        searches, prefetched = asyncio.Event(), asyncio.Event()

        async def search():
            searches.set()
            await prefetched.wait()
            raise ConnectionError

        searching = asyncio.ensure_future(job.step("search", search, retry=False))
        await searches.wait()
        await job.step("prefetch", lambda: None)
        prefetched.set()
        with contextlib.suppress(StepError):
            await searching

    async def second(job):
        with contextlib.suppress(StepError):
            await job.step("search", lambda: None)
        await job.step("answer", lambda: None)

    value_of(replay(in_turn(first, second)))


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
