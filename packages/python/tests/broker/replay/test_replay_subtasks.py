"""Sub-tasks and cleanups beside steps and waits."""

import asyncio
import contextlib
import queue
import threading

import pytest
from replaying import HOUR_S, mistake_of, race, value_of
from waiting import TIMEOUT_S, state_of, until

from agenthub import PermanentError, Retry, TaskFailedError


def echo(task, job):
    return task


def test_a_race_of_sub_tasks_has_one_winner(run):
    winners, is_decided = [], threading.Event()

    async def handler(task, job):
        requests = job.request(f"{task.to}-slow"), job.request(f"{task.to}-echo", "fast")
        winners.append((await race(*requests, cancel=False)).text())
        await job.step("order", is_decided.set)
        await requests[0]
        await job.sleep(0)

    value_of(run(handler, workers={"slow": lambda task, job: is_decided.wait(TIMEOUT_S), "echo": echo}))
    assert winners == ["fast"] * 2


def test_the_end_of_a_child_continues_a_sleeping_parent(run, hub):
    def child(task, job):
        return until(lambda: state_of(hub, task.parent.mailbox, task.parent.id) != "running")

    async def handler(task, job):
        return await race(job.sleep(HOUR_S), job.request(f"{task.to}-child"))

    assert value_of(run(handler, workers={"child": child})) is True


@pytest.mark.parametrize("is_async", [False, True])
def test_a_request_times_out_in_every_run_although_its_result_has_arrived_since(run, is_async):
    has_timed_out = threading.Event()

    def in_thread(task, job):
        request = job.request(f"{task.to}-child")
        with pytest.raises(TimeoutError):
            request.result(0.2)
        job.step("fallback", has_timed_out.set)
        request.result()
        job.sleep(0)

    async def on_loop(task, job):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(job.request(f"{task.to}-child", key="a"), 0.2)
        await job.step("fallback", has_timed_out.set)
        await job.request(f"{task.to}-child", key="a")
        await job.sleep(0)

    workers = {"child": lambda task, job: has_timed_out.wait(TIMEOUT_S)}
    value_of(run(on_loop if is_async else in_thread, workers=workers, max_attempts=1))


@pytest.mark.parametrize("is_async", [False, True])
def test_a_result_wins_over_a_deadline_that_has_passed_in_a_later_run(run, is_async):
    timeouts = [0, TIMEOUT_S]

    def in_thread(task, job):
        job.step("deadline", int)
        result = job.request(f"{task.to}-echo", 1).result(timeouts.pop())
        job.sleep(0)
        return result

    async def on_loop(task, job):
        await job.step("deadline", int)
        async with asyncio.timeout(timeouts.pop()):
            result = await job.request(f"{task.to}-echo", 1)
        await job.sleep(0)
        return result

    assert value_of(run(on_loop if is_async else in_thread, workers={"echo": echo}, max_attempts=1)) == 1


def test_a_failed_request_is_equal_in_every_run_and_is_no_step_for_readers(run):
    results = []

    def child(task, job):
        raise PermanentError("sold out")

    def handler(task, job):
        with pytest.raises(TaskFailedError, match="sold out") as raised:
            job.request(f"{task.to}-child").result()
        results.append(raised.value.result.fields)
        job.sleep(0)

    value_of(stream := run(handler, workers={"child": child}))
    assert results == [results[0]] * 2
    assert "step" not in [each.kind for each in stream.seen]


def test_a_parent_passes_a_question_of_its_child_on(run):
    def handler(task, job):
        result = job.request(f"{task.to}-child", on_question=lambda each: job.ask(each.content, answer=object)).result()
        job.sleep(0)
        return result

    workers = {"child": lambda task, job: [job.ask("Refund?", answer=object), job.ask("Refund?", answer=object)]}
    assert value_of(run(handler, answers=["yes", "no"], workers=workers)) == ["yes", "no"]


def test_one_key_for_two_sub_tasks_fails_the_task(run):
    def handler(task, job):
        for euros in 10, 25:
            with contextlib.suppress(Exception):
                job.request(f"{task.to}-echo", euros, key="order").result()

    assert 'key "order" is used by two' in mistake_of(run(handler, workers={"echo": echo}))


def test_the_next_try_of_a_step_finds_its_sub_task_with_another_payload(run):
    def handler(task, job):
        def call():
            result = job.request(f"{task.to}-echo", job.step_attempt, key="order").result()
            assert job.step_attempt > 1
            return result.json()

        return job.step("call", call, retry=Retry(backoff_s=0.001))

    assert value_of(run(handler, workers={"echo": echo})) == 1


def test_a_fan_out_above_a_thousand_needs_no_journal(run, hub):
    async def handler(task, job):
        results = await asyncio.gather(*(job.request(f"{task.to}-echo", index) for index in range(1200)))
        assert not (await hub.get_task(task.to, task.id)).has_steps
        return [each.json() for each in results]

    assert value_of(run(handler, workers={"echo": echo}, max_attempts=1)) == list(range(1200))


def test_a_cleanup_runs_when_a_waiting_task_is_cancelled(hub, mailbox):
    cleaned = queue.Queue()

    def handler(task, job):
        job.cleanup(f"{mailbox}-undo", "kept", on=["succeeded"]).result()
        job.cleanup(f"{mailbox}-undo", "machine").result()
        job.sleep(0)
        job.ask("Done?", answer=object)

    hub.work(mailbox, handler)
    hub.publish(mailbox, id="a")
    until(lambda: (found := hub.get_task(mailbox, "a").result(TIMEOUT_S)) and found.state == "suspended")
    assert list(hub.list_tasks(f"{mailbox}-undo")) == []
    hub.cancel(mailbox, "a")
    assert len(until(lambda: list(hub.list_tasks(f"{mailbox}-undo")))) == 1
    hub.work(f"{mailbox}-undo", lambda task, job: cleaned.put(task.text()))
    assert cleaned.get(timeout=TIMEOUT_S) == "machine"
