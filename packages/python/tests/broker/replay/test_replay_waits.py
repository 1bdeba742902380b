"""Waits beside other calls, inside steps, and around a suspension."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from replaying import HOUR_S, mistake_of, race, value_of
from waiting import TIMEOUT_S

from agenthub import AnswerTimeout, PermanentError, Suspended


@pytest.mark.parametrize("cancel", [False, True])
@pytest.mark.parametrize(("sleep_s", "inputs", "winner"), [(HOUR_S, [("b", "B")], "B"), (0.3, [], None)])
def test_the_first_of_several_waits_wins_in_every_run(run, cancel, sleep_s, inputs, winner):
    winners = []

    async def handler(task, job):
        winners.append(await race(job.sleep(sleep_s), job.receive("a"), job.receive("b"), cancel=cancel))
        await job.ask("Go on?", answer=object)

    value_of(run(handler, inputs=inputs, answers=[True]))
    assert winners == [winner] * 2


def test_threads_wait_together(run):
    def handler(task, job):
        with ThreadPoolExecutor() as pool:
            return list(pool.map(job.receive, "ab"))

    assert value_of(run(handler, inputs=[("b", 2), ("a", 1)])) == [1, 2]


@pytest.mark.parametrize("work_s", [0, 0.4])
def test_a_wait_does_not_hold_back_the_step_that_causes_its_input(run, hub, work_s):
    async def handler(task, job):
        callback = asyncio.create_task(job.receive("callback"))
        await asyncio.to_thread(time.sleep, work_s)
        await job.step("send", lambda: hub.answer(task.to, task.id, "done", name="callback"), result=object)
        return await callback

    assert value_of(run(handler)) == "done"


@pytest.mark.parametrize("has_step", [False, True])
def test_the_abandoned_loser_of_a_race_does_not_suspend_a_working_handler(run, has_step):
    async def handler(task, job):
        await job.emit("before ")
        message = await race(job.receive("m"), job.sleep(HOUR_S), cancel=False)
        await asyncio.to_thread(time.sleep, 0.8)
        if has_step:
            await job.emit("after")
            await job.step("handle", int)
        return message

    stream = run(handler, early=[("m", "hello")])
    assert value_of(stream) == "hello"
    assert stream.text() == ("before after" if has_step else "before ")


@pytest.mark.parametrize("is_in_step", [False, True])
def test_a_cancelled_receive_takes_no_message(run, hub, is_in_step):
    async def handler(task, job):
        await race(job.step("listen", lambda: job.receive("m")) if is_in_step else job.receive("m"), job.sleep(0.3))
        await job.step("send", lambda: hub.answer(task.to, task.id, "hello", name="m"), result=object)
        return await job.receive("m")

    assert value_of(run(handler)) == "hello"


def test_a_receive_beside_an_abandoned_one_fails_the_task(run):
    async def handler(cancel, task, job):
        for _ in range(2):
            await race(job.receive("m"), job.sleep(0.05), cancel=cancel)

    value_of(run(partial(handler, True)))
    assert mistake_of(run(partial(handler, False))).startswith('an earlier receive("m") has lost a race')


async def with_timeout(awaitable, seconds):
    async with asyncio.timeout(seconds):
        return await awaitable


async def with_wait(awaitable, seconds):
    await asyncio.wait([task := asyncio.create_task(awaitable)], timeout=seconds)
    if task.cancel():
        raise TimeoutError
    return task.result()


@pytest.mark.parametrize("limit", [with_timeout, with_wait, asyncio.wait_for])
def test_a_short_timeout_of_asyncio_ends_a_wait_and_a_long_one_fails_the_task(run, limit):
    async def handler(task, job):
        with pytest.raises(TimeoutError):
            await limit(job.receive("never"), 0.3)
        return await limit(job.ask("Go on?", answer=str), HOUR_S)

    result = run(handler, answers=["yes"]).result
    assert result.error.startswith("a timeout of asyncio surrounds ask()")
    assert result.attempts == 1


def test_a_timeout_of_asyncio_may_surround_other_work_beside_a_wait(run):
    async def handler(task, job):
        listener = asyncio.create_task(job.receive("stop"))
        listener.add_done_callback(lambda _: None)
        await with_timeout(asyncio.sleep(0.3), HOUR_S)
        await job.step("work", int)
        listener.cancel()

    value_of(run(handler))


def test_a_recorded_answer_wins_over_a_deadline_that_has_passed(run):
    def handler(task, job):
        answer = job.ask("Refund?", answer=object, timeout_s=HOUR_S if job.attempt == 1 else -5)
        assert job.attempt > 1
        return answer

    assert value_of(run(handler, answers=["yes"])) == "yes"


@pytest.mark.parametrize("timeout_s", [None, HOUR_S])
@pytest.mark.parametrize("is_async", [False, True])
def test_a_step_that_waits_keeps_its_key_its_inner_steps_and_its_text(run, effects, timeout_s, is_async):
    keys = set()

    def tool(job):
        keys.add(job.step_key)
        job.emit("b")
        job.step("inner", effects.does("inner"))
        job.emit(job.ask("Which?", answer=object))
        job.sleep(0)
        job.emit("d")

    def in_thread(task, job):
        job.emit("a")
        job.step("tool", lambda: tool(job), timeout_s=timeout_s)
        job.emit("e")
        assert job.attempt > 1

    async def on_loop(task, job):
        await job.emit("a")
        await job.step("tool", lambda: asyncio.to_thread(tool, job), timeout_s=timeout_s)
        await job.emit("e")
        assert job.attempt > 1

    value_of(stream := run(on_loop if is_async else in_thread, answers=["c"]))
    assert stream.text() == "abcde"
    assert len(keys) == 1
    assert effects == {"inner": 1}


def test_a_step_that_catches_its_suspension_is_not_recorded(run):
    def handler(task, job):
        def tool():
            with contextlib.suppress(Suspended):
                return job.ask("Which?", answer=object)

        return job.step("tool", tool)

    assert value_of(run(handler, answers=["this"])) == "this"


def test_a_step_that_asks_a_new_question_in_each_run_fails_with_advice(run):
    def handler(task, job):
        job.step("tool", lambda: job.ask(time.time_ns(), answer=object))

    stream = run(handler, answers=[1], options={"on_change": "continue"})
    assert "the step 'tool' asks a different question" in stream.result.error


def test_a_loop_that_catches_the_suspension_neither_spins_nor_keeps_its_slot(run):
    def in_thread(task, job):
        while True:
            with contextlib.suppress(Suspended):
                return job.receive("m")

    async def on_loop(task, job):
        while True:
            with contextlib.suppress(Suspended):
                return await job.receive("m")

    for handler in in_thread, on_loop:
        assert value_of(run(handler, inputs=[("m", 1)], options={"concurrency": 1})) == 1


def test_a_handler_that_gets_its_inputs_through_a_queue_continues(run, hub):
    async def handler(task, job):
        messages = asyncio.Queue()

        async def listen():
            try:
                messages.put_nowait(await job.receive("m"))
            except Suspended:
                hub.answer(task.to, task.id, "hello", name="m", id="once")
                raise

        listener = asyncio.create_task(listen())
        return [await messages.get(), await listener]

    assert value_of(run(handler)) == ["hello", None]


def test_on_question_answers_while_a_step_runs(hub, mailbox):
    has_answer, asked = threading.Event(), []

    def handler(task, job):
        with ThreadPoolExecutor() as pool:
            has_started = threading.Event()
            working = pool.submit(job.step, "work", lambda: has_started.set() or has_answer.wait(TIMEOUT_S))
            has_started.wait(TIMEOUT_S)
            answers = list(pool.map(lambda text: job.ask(text, answer=str), "ab"))
            has_answer.set()
            return [*answers, working.result()]

    hub.work(mailbox, handler)
    request = hub.request(mailbox, on_question=lambda each: asked.append(each) or each.content.text().upper())
    assert request.result(TIMEOUT_S).json() == ["A", "B", True]
    assert len(asked) == 2


def test_take_inputs_never_suspends_and_is_the_same_in_later_runs(run, hub, mailbox):
    runs = []

    def handler(task, job):
        runs.append(taken := [])
        taken.extend(job.take_inputs("steer", answer=int) for _ in range(120))
        hub.answer(task.to, task.id, 3, name="steer", id="once").result()
        job.sleep(0)
        return job.take_inputs("steer")

    stream = run(handler, early=[("steer", 1), ("steer", "no number"), ("steer", 2)])
    assert value_of(stream, "input") == [3]
    assert runs == [[[1, 2]] + [[]] * 119] * 2
    assert [each.kind for each in hub.steps(mailbox, stream.id).result()] == ["receive"] * 2 + ["sleep", "receive"]


def test_the_limit_of_inputs_counts_only_untaken_ones(run, hub):
    def handler(task, job):
        def send():
            for _ in range(50):
                hub.answer(task.to, task.id, 1, name="m").result()

        return sum(job.step("send", send) or sum(job.receive("m") for _ in range(50)) for _ in range(3))

    assert value_of(run(handler)) == 150


@pytest.mark.parametrize("timeout_s", [0, 0.001, 0.01, 0.1])
def test_a_timeout_that_a_step_has_followed_stays_whether_or_not_the_task_was_suspended(run, timeout_s):
    def handler(task, job):
        with contextlib.suppress(AnswerTimeout):
            job.ask("Now?", answer=object, timeout_s=timeout_s)
        if job.attempt == 2:
            raise PermanentError("gone")
        job.step("fallback", int)
        raise ConnectionError

    assert [(each.name, each.state) for each in run(handler).seen if each.kind == "step"] == [("fallback", "succeeded")]
