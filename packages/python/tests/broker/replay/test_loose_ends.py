"""The cases that the table in commands/test_mistakes.py leaves out: retries and right programs."""

import asyncio
import contextlib
import logging

import pytest
from replaying import HOUR_S, mistake_of, race, value_of

from agenthub import PermanentError, Retry


def refuse_task(task, job):
    raise PermanentError("no")


WORKERS = {"child": lambda task, job: "done"}


def test_a_handler_without_a_journal_fails_for_a_forgotten_request(run, mailbox):
    def handler(task, job):
        job.publish(f"{mailbox}-nobody", 1)
        job.request(f"{mailbox}-nobody", 2, on_question=print)

    assert mistake_of(run(handler)).startswith(f'request("{mailbox}-nobody") was never awaited')


def test_a_forgotten_step_that_fails_after_the_return_fails_the_task(run):
    async def refuse():
        await asyncio.sleep(0.05)
        raise PermanentError("no")

    async def handler(task, job):
        handler.task = asyncio.create_task(job.step("mail", refuse))
        await asyncio.sleep(0)

    assert mistake_of(run(handler)).startswith('step("mail") has failed, but nothing has read its error')


def test_a_question_as_a_condition_fails_the_task_although_the_error_is_caught(run, effects):
    async def handler(task, job):
        question = job.ask("Pay?", answer=bool)
        with contextlib.suppress(Exception):
            bool(question)
        question.close()
        await job.step("pay", effects.does("pay"))

    assert mistake_of(run(handler)).startswith("job.ask(...) is used without `await`")
    assert effects == {}


def test_a_forgotten_step_in_its_retry_delay_is_named(run):
    async def handler(task, job):
        retry = Retry(backoff_s=HOUR_S, max_backoff_s=HOUR_S)
        handler.task = asyncio.create_task(job.step("pay", lambda: 1 / 0, retry=retry))
        await asyncio.sleep(0)

    assert mistake_of(run(handler)).startswith('step("pay") was never awaited')


def test_a_request_after_a_caught_error_is_named(run, mailbox):
    async def handler(task, job):
        with contextlib.suppress(Exception):
            await job.step("divide", lambda: 1 / 0, retry=1)
        job.request(f"{mailbox}-nobody")

    assert "was never awaited" in mistake_of(run(handler))


def test_a_request_that_a_caught_error_skips_is_no_loose_end(run, mailbox):
    async def handler(task, job):
        first, second = job.request(f"{mailbox}-child"), job.request(f"{mailbox}-nobody")
        with contextlib.suppress(Exception):
            await first
            await second
        return "ok"

    assert value_of(run(handler, workers={"child": refuse_task})) == "ok"


async def requests_a_published_child(job, mailbox):
    await job.publish(f"{mailbox}-nobody", key="a", keep_result=True)
    await race(job.request(f"{mailbox}-nobody", key="a"), job.request(f"{mailbox}-child"), cancel=False)


async def requests_twice(job, mailbox):
    job.request(f"{mailbox}-child", key="a")
    await job.request(f"{mailbox}-child", key="a")


async def awaits_after_a_suspension(job, mailbox):
    request = job.request(f"{mailbox}-child")
    await job.sleep(0.01)
    await request


async def detaches_a_request(job, mailbox):
    job.request(f"{mailbox}-nobody", detached=True)


async def catches_a_bad_argument(job, mailbox):
    with contextlib.suppress(TypeError):
        job.request(f"{mailbox}-child", on_progress=1)


async def races_a_task_later(job, mailbox):
    answer = asyncio.create_task(job.ask("Stop?", answer=object))
    await job.step("first", lambda: 1)
    await race(answer, job.step("second", lambda: 2), cancel=False)


async def polls_a_task(job, mailbox):
    stop = asyncio.create_task(job.receive("stop"))
    for _ in range(2):
        if not stop.done():
            await job.step("work", lambda: 1)


async def sleeps_in_the_background(job, mailbox):
    async def remind():
        await job.sleep(HOUR_S)

    sleeps_in_the_background.task = asyncio.create_task(remind())
    await job.step("work", lambda: 1)


async def awaits_a_failed_task_later(job, mailbox):
    failing = asyncio.create_task(job.step("divide", lambda: 1 / 0, retry=1))
    await job.step("work", lambda: asyncio.sleep(0.05))
    with contextlib.suppress(Exception):
        await failing


async def finishes_a_step_after_the_return(job, mailbox):
    finishes_a_step_after_the_return.task = asyncio.create_task(job.step("audit", lambda: asyncio.sleep(0.05)))
    await asyncio.sleep(0)


async def skips_a_request_after_a_failed_step(job, mailbox):
    request = job.request(f"{mailbox}-nobody")
    with contextlib.suppress(Exception):
        await job.step("divide", lambda: 1 / 0, retry=1)
        await request


async def skips_tasks_after_a_failed_one(job, mailbox):
    tasks = [asyncio.create_task(job.step("divide", lambda: 1 / 0, retry=1)) for _ in range(2)]
    tasks.append(asyncio.create_task(job.ask("Stop?", answer=bool)))
    await job.step("work", lambda: asyncio.sleep(0.05))
    with contextlib.suppress(Exception):
        for each in tasks:
            await each


async def publishes_a_child(job, mailbox):
    await job.publish(f"{mailbox}-nobody")


async def cancels_a_task_at_once(job, mailbox):
    asyncio.create_task(job.ask("Stop?", answer=object)).cancel()


@pytest.mark.parametrize(
    "program",
    [
        requests_a_published_child,
        requests_twice,
        awaits_after_a_suspension,
        detaches_a_request,
        catches_a_bad_argument,
        races_a_task_later,
        polls_a_task,
        sleeps_in_the_background,
        awaits_a_failed_task_later,
        cancels_a_task_at_once,
        publishes_a_child,
        skips_tasks_after_a_failed_one,
        finishes_a_step_after_the_return,
        skips_a_request_after_a_failed_step,
    ],
)
def test_a_right_program_gets_no_warning(run, mailbox, caplog, program):
    async def handler(task, job):
        await program(job, mailbox)
        return "ok"

    assert value_of(run(handler, workers=WORKERS)) == "ok"
    assert [each.message for each in caplog.records if each.levelno >= logging.WARNING and each.name != "asyncio"] == []
