"""Deploying other code while a task waits: `on_change` and `version`."""

import asyncio
import contextlib
import inspect
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from replaying import HOUR_S, forever, race
from waiting import TIMEOUT_S, until

from agenthub import App, Hub, PermanentError, RetryLater, StepError
from agenthub._base.futures import running_future
from agenthub._steps import time_limits
from agenthub._workers.step_methods import adapter_step
from agenthub._workers.steps.step import Step
from agenthub.v1.broker_pb2 import ReadJournalRequest
from agenthub.v1.session_pb2 import Settlement, Write


class Deployments:
    """Runs one task with a series of handlers. Each handler gets one delivery."""

    def __init__(self, hub, mailbox):
        self.hub, self.mailbox = hub, mailbox
        hub.publish(mailbox, id="a", retain=True).result(TIMEOUT_S)

    def run(self, handler, **options):
        """Returns the settlement, once the broker has it. `writes` has what the run has written."""
        self.writes = []
        return asyncio.run(asyncio.wait_for(self._run(handler, options), TIMEOUT_S))

    def begin(self, handler, answer=True, **options):
        """Runs the handler until its question, and answers that."""
        assert self.run(handler, **options).released.HasField("suspension")
        question = self.hub.get_task(self.mailbox, "a").result(TIMEOUT_S).question
        self.hub.answer(self.mailbox, "a", answer, question=question.number).result(TIMEOUT_S)

    def held_by(self, handler, **options):
        return self.run(handler, **options).released.held

    def finish(self, handler, **options):
        """Returns the kinds of the task's warnings."""
        assert self.run(handler, **options).HasField("completed")
        return [
            each.kind
            for each in self.hub.get_task(self.mailbox, "a", include_history=True).result(TIMEOUT_S).replay_warnings
        ]

    async def _run(self, handler, options):
        settled = running_future()
        async with Hub(self.hub._link.route.address, connect_timeout_s=TIMEOUT_S) as hub:
            send = hub._session.send_reliably

            def observe(item):
                if item.kind == "write":
                    write = Write.FromString(item.data)
                    self.writes += [each.WhichOneof("entry") for each in write.entries]
                    self.writes += [each.name for each in write.steps] + ["state"] * write.HasField("state")
                if item.kind == "settle" and not settled.done():
                    worker.stop()
                    settled.set_result(Settlement.FromString(item.data))
                send(item)

            hub._session.send_reliably = observe
            with hub._session.lock:
                worker = hub.work(self.mailbox, handler, **options)
            return await settled


@pytest.fixture
def deploy(hub, mailbox):
    return Deployments(hub, mailbox)


@pytest.fixture(autouse=True)
def short_delays(monkeypatch, impatient):
    monkeypatch.setattr(time_limits, "HOLD_DELAY_MS", 1)
    monkeypatch.setattr(Step, "_retry_delay_ms", lambda *_: 0)


def checkout(effects, name="charge"):
    def handler(task, job):
        job.step(name, effects.does("charge"))
        job.ask("Ship?", answer=object)
        job.step("ship", effects.does("ship"))

    return handler


def test_a_changed_handler_holds_its_task_until_a_rollback(deploy, effects):
    deploy.begin(checkout(effects), on_change="continue")
    assert deploy.held_by(checkout(effects, "pay")).startswith('step("pay") is new to this task')
    assert deploy.finish(checkout(effects)) == ["held"]
    assert effects == {"charge": 1, "ship": 1}


def test_an_accepted_change_runs_with_a_warning(deploy, effects):
    deploy.begin(checkout(effects))
    assert deploy.finish(checkout(effects, "pay"), on_change="continue") == ["changed"]
    assert effects == {"charge": 2, "ship": 1}


@pytest.mark.parametrize(
    ("answer", "kind", "warnings"),
    [(False, None, []), ("false", bool, ["held"]), ("false", {"type": "boolean"}, ["held"])],
)
def test_a_recorded_question_without_a_type_is_held_for_a_text_until_it_gets_one(
    deploy, effects, answer, kind, warnings
):
    def handler(options, task, job):
        if job.ask("Refund?", **options):
            job.step("pay", effects.does("pay"))

    # `object` records what earlier SDKs have recorded without a type.
    deploy.begin(partial(handler, {"answer": object}), answer)
    if warnings:
        assert deploy.held_by(partial(handler, {})).startswith("ask() needs the option answer")
    assert deploy.finish(partial(handler, {"answer": kind})) == warnings
    assert effects == {}


def test_a_function_decides_for_each_task_and_its_failure_holds(deploy, effects, caplog):
    deploy.begin(checkout(effects))
    changed = checkout(effects, "pay")
    for on_change in lambda task: "hold", lambda task: True, lambda task: 1 / 0:
        assert deploy.held_by(changed, on_change=on_change)
    assert caplog.text.count("on_change has failed") == 2
    assert deploy.finish(changed, on_change=lambda task: {"a": "continue"}[task.id]) == ["held", "changed"]


def test_a_step_from_after_the_wait_does_not_count_in_place_of_an_omitted_one(deploy, effects):
    def interrupted(task, job):
        checkout(effects)(task, job)
        raise RetryLater(0.001)

    def changed(task, job):
        job.ask("Ship?", answer=object)
        job.step("ship", effects.does("ship"))
        job.step("pay", effects.does("charge"))

    deploy.begin(interrupted)
    deploy.run(interrupted)
    assert deploy.held_by(changed).startswith('step("pay")')
    assert effects == {"charge": 1, "ship": 1}


def catches_and_returns(job, pay):
    with contextlib.suppress(BaseException):
        job.step("pay", pay)


def raises_another_error(job, pay):
    try:
        job.step("pay", pay)
    finally:
        raise PermanentError("given up")


def cleans_up(job, pay):
    for call in partial(job.step, "pay", pay), partial(job.step, "undo", pay), partial(job.save, 1):
        with contextlib.suppress(BaseException):
            call()
    job.suspend("What now?")


def uses_a_pool(job, pay):
    with ThreadPoolExecutor() as pool:
        pool.submit(job.bind(job.step), "pay", pay)


def omits_the_first_step(job, pay):
    job.ask("Ship?", answer=object)
    job.step("pay", pay)


async def retries_for_ever(job, pay):
    while True:
        with contextlib.suppress(BaseException):
            await job.step("pay", pay)
        if asyncio.current_task().cancelling():
            return


async def cancels_the_question(job, pay):
    await race(job.step("pay", pay), job.ask("Ship?", answer=object))
    await job.step("pay", pay)


@pytest.mark.parametrize("is_nested", [False, True])
def test_nothing_swallows_a_hold_and_it_writes_only_its_warning(deploy, effects, is_nested):
    def handler_of(function):
        async def handler(task, job):
            call = partial(function, job, effects.does("pay"))
            await (job.step("outer", call) if is_nested else call())

        if is_nested or inspect.iscoroutinefunction(function):
            return handler
        return lambda task, job: function(job, effects.does("pay"))

    old = handler_of(lambda job, pay: checkout(effects)(None, job))
    deploy.begin(old)
    in_threads = catches_and_returns, raises_another_error, cleans_up, uses_a_pool, omits_the_first_step
    for function in *in_threads, retries_for_ever, cancels_the_question:
        assert 'has not repeated step("charge")' in deploy.held_by(handler_of(function)), function
        # The answer may arrive while the new step waits for the recorded one.
        assert deploy.writes == ["hand_over"] * (function is cancels_the_question) + ["warning"], function
    assert deploy.finish(old) == ["held"]
    assert effects == {"charge": 1, "ship": 1}


def test_a_running_step_is_recorded_before_a_task_group_gets_the_hold(deploy, effects):
    async def handler(is_changed, task, job):
        is_shipping = asyncio.Event()

        async def ship():
            effects["ship"] += 1
            is_shipping.set()
            await asyncio.to_thread(until, lambda: not is_changed or job.is_held)

        async def book():
            await job.step("pay" if is_changed else "charge", effects.does("charge"))

        if is_changed:
            async with asyncio.TaskGroup() as group:
                group.create_task(job.step("ship", lambda: ship_after_answer(job, ship)))
                await is_shipping.wait()
                await book()
        else:
            await book()
            await job.step("ship", lambda: ship_after_answer(job, ship))

    async def ship_after_answer(job, ship):
        await job.ask("Ship?", answer=bool)
        await ship()

    deploy.begin(partial(handler, False))
    assert deploy.held_by(partial(handler, True))
    assert deploy.writes == ["warning", "ship"]
    assert deploy.finish(partial(handler, False)) == ["held"]
    assert effects == {"charge": 1, "ship": 1}


@pytest.mark.parametrize("method", ["step", "request"])
def test_the_cancellation_of_a_new_call_does_not_replace_an_omitted_step(deploy, effects, method):
    async def changed(task, job):
        await job.ask("Ship?", answer=object)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0):
                await (job.step("new", forever) if method == "step" else job.request("type:new"))
        await job.step("pay", effects.does("pay"))

    deploy.begin(checkout(effects))
    assert deploy.held_by(changed).startswith('step("pay")' if method == "step" else ("request", 'step("pay")'))
    assert "hand_over" not in deploy.writes
    assert effects == {"charge": 1}


def test_another_key_before_a_question_is_held(deploy, effects):
    def handler(key, task, job):
        job.step("charge", effects.does("charge"), key=key)
        job.ask("Ship?", answer=bool)

    deploy.begin(partial(handler, "a"))
    assert deploy.held_by(partial(handler, "b")).startswith('step("charge") with the key "b" is new')
    assert effects == {"charge": 1}


@pytest.mark.parametrize("is_async", [False, True])
def test_the_timeout_of_a_step_does_not_let_a_renamed_inner_step_run(deploy, effects, is_async):
    def handler(name, timeout_s, task, job):
        async def body():
            await job.step(name, effects.does("charge"))
            await job.ask("Ship?", answer=bool)

        async def on_loop():
            await job.step("tool", body, timeout_s=timeout_s)

        return on_loop() if is_async else job.step("tool", lambda: asyncio.run(body()), timeout_s=timeout_s)

    deploy.begin(partial(handler, "charge", None))
    assert deploy.held_by(partial(handler, "pay", 0.1))
    assert effects == {"charge": 1}


def test_a_new_wait_is_held(deploy, effects):
    deploy.begin(checkout(effects))
    assert deploy.held_by(lambda task, job: job.ask(b"Send?", answer=object)).startswith("ask() is new")
    assert deploy.held_by(lambda task, job: job.sleep(0, key="k")).startswith('sleep() with the key "k" is new')
    assert deploy.writes == ["warning"]


@pytest.mark.parametrize("method", ["request", "publish", "cleanup"])
@pytest.mark.parametrize("is_accepted", [False, True])
def test_a_changed_subtask_is_held_even_if_nobody_waits_for_it(deploy, hub, mailbox, method, is_accepted):
    def send(job, payload):
        return getattr(job, method)(f"{mailbox}-child", payload)

    def handler(payload, task, job):
        sent = send(job, payload)
        if method != "request":
            sent.result()
        job.ask("Ship?", answer=object)
        sent.cancel()

    deploy.begin(partial(handler, "old"))
    if is_accepted:
        assert set(deploy.finish(partial(handler, "new"), on_change="continue")) == {"changed"}
        return
    for changed in lambda task, job: send(job, "new").result(), lambda task, job: send(job, "new") and None:
        assert f'{method}("{mailbox}-child")' in deploy.held_by(changed)
    assert set(deploy.finish(partial(handler, "old"))) == {"held"}


@pytest.mark.parametrize("suspends", [False, True])
def test_a_task_keeps_its_version_and_a_lower_version_holds_it(deploy, suspends):
    versions = []

    def handler(task, job):
        versions.append(job.version)
        if not job.inputs:
            (job.suspend if suspends else partial(job.ask, answer=bool))("Ship?")

    deploy.begin(handler, version=2)
    assert "run a worker with version 2 or higher" in deploy.held_by(handler, version=1, on_change="continue")
    assert deploy.finish(handler, version=3) == ["held"]
    assert versions == [2, 2]


def test_a_branch_on_the_version_keeps_the_calls_of_an_old_task(deploy, effects):
    def handler(task, job):
        checkout(effects, "charge" if job.version < 1 else "pay")(task, job)

    deploy.begin(checkout(effects))
    assert deploy.finish(handler, version=1) == []
    assert effects == {"charge": 1, "ship": 1}


async def cancels_steps(task, job):
    await race(job.step("slow", forever), job.step("fast", int))
    later = job.step("later", int)
    await race(job.sleep(HOUR_S), job.ask("Ship?", answer=object))
    await later


async def cleans_up_in_a_loser(task, job):
    async def loser():
        try:
            await job.step("first", int)
            await job.sleep(HOUR_S)
        except asyncio.CancelledError:
            await job.step("undo", int)
            raise

    await race(job.step("loser", loser), job.step("winner", lambda: job.ask("Ship?", answer=object)))
    await job.step("ship", int)


async def saves_its_position(task, job):
    if job.state is None:
        await job.step("first", int)
        await job.save(1)
    await job.ask("Ship?", answer=object)
    await job.step("ship", int)


async def takes_another_path_in_its_next_try(task, job):
    async def call():
        if job.step_attempt == 1:
            await job.ask("Ship?", answer=object)
            raise ConnectionError
        await job.step("fallback", int)

    await job.step("call", call)


@pytest.mark.parametrize(
    "handler", [cancels_steps, cleans_up_in_a_loser, saves_its_position, takes_another_path_in_its_next_try]
)
def test_an_unchanged_handler_is_not_held(deploy, handler):
    deploy.begin(handler)
    assert deploy.finish(handler) == []


async def with_a_semaphore(items, task, job):
    semaphore = asyncio.Semaphore(2)

    async def fetch(item):
        async with semaphore:
            await job.step("fetch", int, key=item)

    await asyncio.gather(*map(fetch, items))
    await job.ask("Ship?", answer=object)
    await job.step("ship", int)


def with_threads(count, items, task, job):
    semaphore = threading.Semaphore(2)

    def fetch(item):
        with semaphore:
            job.step("fetch", int, key=item)

    with ThreadPoolExecutor(count) as pool:
        list(pool.map(job.bind(fetch), items))
    job.ask("Ship?", answer=object)
    job.step("ship", int)


@pytest.mark.parametrize("handler", [with_a_semaphore, partial(with_threads, 6), partial(with_threads, 2)])
def test_a_semaphore_may_admit_steps_with_keys_in_another_order(deploy, monkeypatch, handler):
    monkeypatch.setattr(time_limits, "STALL_DELAY_S", 0.2)
    deploy.begin(partial(handler, "abcdef"))
    assert deploy.finish(partial(handler, "fedcba")) == []


def test_steps_without_keys_are_held_in_another_order(deploy):
    deploy.begin(partial(with_a_semaphore, ["a", "", "c", ""]))
    assert "may get the result of another call" in deploy.held_by(partial(with_a_semaphore, ["c", "", "", "a"]))


@pytest.mark.parametrize(
    ("of_hub", "of_app", "of_handler", "tries"),
    [
        ({}, {}, {}, [5, 1]),
        ({}, {}, {"step_retry": None, "step_timeout_s": 60}, [5, 1]),
        ({"step_retry": False}, {}, {}, [1, 1]),
        ({}, {"step_retry": 2}, {}, [2, 2]),
    ],
)
def test_the_default_retry_is_for_own_steps_without_an_option(
    address, mailbox, effects, of_hub, of_app, of_handler, tries
):
    app = App(**of_app)

    @app.handler(mailbox, **of_handler)
    def handler(task, job):
        for name, step in ("own", job.step), ("tool", partial(adapter_step, job, "framework")):
            with pytest.raises(StepError):
                step(name, effects.does(name, failures=9))

    with Hub(address, **of_hub) as hub:
        app.attach(hub)
        hub.request(mailbox).result(TIMEOUT_S)
    assert list(effects.values()) == tries


def test_the_default_retry_applies_to_the_rest_of_a_journal_that_has_begun_without_retry(deploy, effects):
    def handler(task, job):
        for name in "before", "after":
            with pytest.raises(StepError):
                job.step(name, effects.does(name, failures=9))
            if name == "before":
                job.ask("Ship?", answer=object)

    deploy.begin(handler, step_retry=False)
    assert deploy.finish(handler) == []
    assert effects == {"before": 1, "after": 5}


@pytest.mark.parametrize(
    ("name", "values"),
    [("on_change", ["stop", True, forever]), ("version", [-1, 1.5, "1", True, 2**32])],
)
def test_an_invalid_option_is_refused_at_every_level(address, hub, mailbox, effects, name, values):
    def decorate(**options):
        App().handler(mailbox, **options)(checkout(effects))

    for create in App, partial(Hub, address), partial(hub.work, mailbox, checkout(effects)), decorate:
        for value in values:
            with pytest.raises(TypeError, match=f"{name} must be"):
                create(**{name: value})


@pytest.mark.parametrize("value", ["0.5", "0.8", None])
def test_the_argument_defaults_is_refused_at_every_level(address, hub, mailbox, effects, value):
    message = "^`defaults` was removed, because its behaviour is now the only one; remove the argument$"
    work, decorator = partial(hub.work, mailbox, checkout(effects)), partial(App().handler, mailbox)
    for create in App, partial(Hub, address), work, decorator:
        with pytest.raises(TypeError, match=message):
            create(defaults=value)


def in_handler(handler):
    return handler


def in_step(handler):
    return lambda task, job: job.step("tool", lambda: handler(task, job))


def test_a_return_before_a_recorded_call_holds_the_task(deploy, effects):
    async def guarded(task, job):
        await job.step("charge", effects.does("charge"))

    deploy.begin(checkout(effects))
    assert deploy.held_by(lambda task, job: None).startswith(
        'the handler has returned without repeating step("charge")'
    )
    for options in {}, {"output": int | None}:
        assert deploy.held_by(guarded, **options).startswith("the handler has returned without repeating ask()")
    assert deploy.finish(guarded, on_change="continue") == ["held", "held", "changed"]


def test_a_step_that_returns_before_a_recorded_call_fails_the_task(deploy, effects):
    deploy.begin(in_step(checkout(effects)))
    failed = deploy.run(in_step(lambda task, job: None)).failed
    assert failed.error.startswith('step("tool") has returned without repeating step("charge")')
    assert not failed.retryable


def test_a_delay_between_tries_is_no_wait(deploy, hub, mailbox, effects, monkeypatch):
    def invoice(name, *, is_fixed):
        def handler(task, job):
            checkout(effects, name)(task, job)
            if is_fixed:
                job.step("convert", effects.does("convert"))
            job.step("save", lambda: 1 / is_fixed)

        return handler

    monkeypatch.setattr(Step, "_retry_delay_ms", lambda *_: HOUR_S * 1000)
    deploy.begin(invoice("charge", is_fixed=False))
    assert deploy.run(invoice("charge", is_fixed=False)).released.HasField("suspension")
    hub.wake(mailbox, "a").result(TIMEOUT_S)
    assert deploy.held_by(invoice("pay", is_fixed=True))
    assert deploy.finish(invoice("charge", is_fixed=True)) == ["held"]
    assert effects == {"charge": 1, "ship": 1, "convert": 1}


@pytest.fixture
def run_until_idle(hub, mailbox, effects):
    """Stops the worker of a parent while its child asks."""

    def is_idle():
        page = hub._link.call(lambda: hub._link.broker.ReadJournal, ReadJournalRequest(mailbox=mailbox, task_id="a"))
        asks = any(each.state == "suspended" for each in hub.task_tree(mailbox, "a").result(TIMEOUT_S).tasks)
        return asks and any("-review" in event.hand_over.id for event in page.events)

    def run(handler):
        with Hub(hub._link.route.address, connect_timeout_s=TIMEOUT_S) as old:
            old.work(mailbox, handler)
            try:
                until(is_idle)
            finally:
                old.close(0)

    hub.work(f"{mailbox}-billing", lambda task, job: effects.does("charge")())
    hub.work(f"{mailbox}-review", lambda task, job: job.ask("Ship?", answer=object))
    return run


@pytest.mark.parametrize("scope", [in_handler, in_step])
def test_a_parent_whose_child_asks_is_held_after_a_change(deploy, run_until_idle, hub, mailbox, effects, scope):
    def parent(charge, review):
        def handler(task, job):
            job.request(f"{mailbox}-billing", charge).result()
            job.request(f"{mailbox}-review", review).result()

        return scope(handler)

    run_until_idle(parent("40", "order"))
    hub.answer(mailbox, "a", True).result(TIMEOUT_S)
    assert deploy.held_by(parent("40 EUR", "order")).startswith(f'request("{mailbox}-billing")')
    assert deploy.held_by(parent("40", "the order")).startswith(f'request("{mailbox}-review")')
    assert set(deploy.finish(parent("40", "order"))) == {"held"}
    assert effects == {"charge": 1}


@pytest.mark.parametrize("then", [lambda job: job.step("notify", lambda: None), lambda job: None])
def test_a_parent_continues_after_its_own_work_beside_a_waiting_child(deploy, run_until_idle, mailbox, then):
    def parent(task, job, work=lambda job: None):
        request = job.request(f"{mailbox}-review")
        work(job)
        then(job)
        request.cancel()

    run_until_idle(lambda task, job: parent(task, job, lambda job: job.aborted.wait(TIMEOUT_S)))
    assert deploy.finish(parent) == []


@pytest.mark.parametrize("place", ["alone", "in a step", "after another one"])
def test_the_reason_quotes_a_changed_question_and_the_warning_does_not(deploy, hub, mailbox, place):
    def handler(question, task, job):
        if place == "after another one":
            job.ask("Go?", answer=object)
        return (
            job.step("tool", lambda: job.ask(question, answer=object))
            if place == "in a step"
            else job.ask(question, answer=object)
        )

    for _ in range(2 if place == "after another one" else 1):
        deploy.begin(partial(handler, "Refund 40 euros?"))
    assert deploy.held_by(partial(handler, "Refund €40?")) == (
        'the task has asked "Refund 40 euros?", but the handler now asks "Refund €40?"; nothing is lost; '
        'to continue, start a worker that asks the recorded question (see "Held tasks")'
    )
    (warning,) = hub.get_task(mailbox, "a").result(TIMEOUT_S).replay_warnings
    assert "Refund" not in warning.message


def test_a_long_question_is_clipped_around_the_first_difference(deploy):
    def handler(euros, task, job):
        job.ask("😀\n" * 300 + f"Pay {euros}?" + '"é' * 300, answer=object)

    deploy.begin(partial(handler, 40))
    reason = deploy.held_by(partial(handler, 41))
    assert re.search(r'asked "….*Pay 40\?.*…", but .* "….*Pay 41\?.*…"; ', reason)
    assert len(reason.encode()) <= 512


def test_a_changed_question_is_quoted_as_json(deploy):
    deploy.begin(lambda task, job: job.ask({"euros": 40}, answer=object))
    reason = deploy.held_by(lambda task, job: job.ask({"euros": 41}, answer=object))
    assert 'asked {"euros": 40}, but the handler now asks {"euros": 41};' in reason
