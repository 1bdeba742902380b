import asyncio
import contextlib
import threading

import grpc
import pytest
from waiting import TIMEOUT_S, state_of, until

from agenthub import Hub, HubError, PermanentError, TaskFailedError


def interview(task, job):
    """Asks two questions. The state is saved only with the first one."""
    if not job.inputs:
        job.suspend("name?", state={"form": 7})
    if len(job.inputs) == 1:
        job.suspend("age?")
    return [job.state.json(), job.inputs[0].text(), job.inputs[1].json(), job.attempt]


ANSWERS = {"name?": "Ann", "age?": 30}
INTERVIEWED = [{"form": 7}, "Ann", 30, 1]


def question_of(hub, mailbox, task_id):
    found = hub.get_task(mailbox, task_id).result(TIMEOUT_S)
    return found and found.question


async def ask(job):
    job.suspend("name?")


async def except_exception(job):
    with contextlib.suppress(Exception):
        await ask(job)
    raise PermanentError("the handler went on")


async def bare_except(job):
    with contextlib.suppress(BaseException):
        await ask(job)


async def wrapped(job):
    try:
        await ask(job)
    except BaseException as error:
        raise RuntimeError("the tool has failed") from error


async def task_group(job):
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.Event().wait())
        group.create_task(ask(job))


async def to_thread(job):
    await asyncio.to_thread(job.suspend, "name?")


@pytest.mark.parametrize("suspend", [ask, except_exception, bare_except, wrapped, task_group, to_thread])
def test_a_suspension_survives_and_is_not_logged(hub, mailbox, suspend, caplog):
    async def handler(task, job):
        return job.inputs[0].text() if job.inputs else await suspend(job)

    async def on_question(question):
        return ANSWERS[question.content.text()]

    async def main():
        hub.work(mailbox, handler)
        return await hub.request(mailbox, max_attempts=1, on_question=on_question)

    assert asyncio.run(asyncio.wait_for(main(), TIMEOUT_S)).text() == "Ann"
    assert caplog.text == ""


def test_an_error_beside_a_suspension_in_a_group_fails_the_attempt(hub, mailbox):
    def handler(task, job):
        try:
            job.suspend("name?")
        except BaseException as suspended:  # noqa: BLE001
            raise BaseExceptionGroup("steps", [suspended, KeyError("choices")]) from None

    hub.work(mailbox, handler)
    with pytest.raises(TaskFailedError, match="KeyError: 'choices'"):
        hub.request(mailbox, max_attempts=1).result(TIMEOUT_S)


def test_a_reader_answers_the_question_of_a_generator_after_its_earlier_output(hub, mailbox):
    def handler(task, job):
        if not job.inputs:
            yield "Hello, "
            job.suspend("name?")
        yield job.inputs[0].text()

    hub.work(mailbox, handler)
    stream, kinds = hub.stream(mailbox), []
    for event in stream:
        kinds.append(event.kind)
        if event.kind == "question":
            hub.answer(mailbox, stream.id, "Ann", question=event.number).result(TIMEOUT_S)
    assert (kinds, stream.text()) == (["attempt", "output", "question", "input", "output", "end"], "Hello, Ann")


def test_a_suspended_task_is_listed_with_its_question_and_takes_each_input_once(hub, mailbox):
    hub.work(mailbox, interview)
    hub.publish(mailbox, id="a")
    question = until(lambda: question_of(hub, mailbox, "a"))
    [listed] = hub.list_tasks(mailbox, states=["suspended"])
    assert (listed.state, listed.waits_for, listed.question.content.text()) == ("suspended", "input", "name?")
    acks = [hub.answer(mailbox, "a", "Ann", id="first").result(TIMEOUT_S) for _ in range(2)]
    assert [(each.number, each.duplicate) for each in acks] == [(question.number + 1, each) for each in (False, True)]
    with pytest.raises(HubError) as raised:
        hub.answer(mailbox, "a", "Bob", question=question.number).result(TIMEOUT_S)
    assert raised.value.code == grpc.StatusCode.FAILED_PRECONDITION


def test_a_hub_that_closes_still_sends_its_answer(hub, address, mailbox):
    hub.work(mailbox, lambda task, job: job.inputs[0].text() if job.inputs else job.suspend("name?"))
    request = hub.request(mailbox, id="a")
    until(lambda: question_of(hub, mailbox, "a"))
    with Hub(address) as brief:
        brief.answer(mailbox, "a", "Ann")
    assert request.result(TIMEOUT_S).text() == "Ann"


def test_a_worker_that_is_shutting_down_still_suspends_its_task(hub, other, mailbox):
    def handler(task, job):
        threading.Thread(target=other.close).start()
        until(lambda: other._session.closing)
        job.suspend("name?")

    other.work(mailbox, handler)
    hub.publish(mailbox, id="a")
    until(lambda: state_of(hub, mailbox, "a") == "suspended")


def test_a_second_request_is_asked_only_the_questions_that_are_still_open(hub, other, mailbox):
    asked = []

    def on_question(question):
        asked.append(question.content.text())
        return ANSWERS[asked[-1]]

    hub.work(mailbox, interview)
    first = hub.request(mailbox, id="a", keep_result=True)
    until(lambda: question_of(hub, mailbox, "a"))
    hub.answer(mailbox, "a", "Ann").result(TIMEOUT_S)
    second = other.request(mailbox, id="a", keep_result=True, on_question=on_question)
    assert [each.result(TIMEOUT_S).json() for each in (first, second)] == [INTERVIEWED] * 2
    assert asked == ["age?"]


def test_an_answer_of_the_callback_is_dropped_if_someone_else_was_faster(hub, mailbox):
    def on_question(question):
        hub.answer(mailbox, "a", ANSWERS[question.content.text()], question=question.number).result(TIMEOUT_S)
        return "too late"

    hub.work(mailbox, interview)
    assert hub.request(mailbox, id="a", on_question=on_question).result(TIMEOUT_S).json() == INTERVIEWED


@pytest.mark.parametrize("error", [KeyError("no answer"), SystemExit(1)])
def test_an_error_of_the_callback_ends_the_request_and_cancels_the_task(hub, mailbox, error):
    def on_question(question):
        raise error

    hub.work(mailbox, interview)
    assert hub.request(mailbox, id="a", on_question=on_question).exception(TIMEOUT_S) is error
    until(lambda: state_of(hub, mailbox, "a") == "cancelled")


def test_an_async_callback_is_cancelled_when_its_task_ends(hub, mailbox):
    async def main():
        cancelled = asyncio.Event()

        async def on_question(question):
            try:
                hub.cancel(mailbox, "a")
                await asyncio.Event().wait()
            finally:
                cancelled.set()

        with pytest.raises(TaskFailedError):
            await hub.request(mailbox, id="a", on_question=on_question)
        await cancelled.wait()

    hub.work(mailbox, interview)
    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))


def test_an_input_that_the_handler_can_not_parse_fails_the_task_permanently(hub, mailbox):
    hub.work(mailbox, interview)
    with pytest.raises(TaskFailedError, match="JSONDecodeError") as raised:
        hub.request(mailbox, on_question=lambda question: "not JSON").result(TIMEOUT_S)
    assert raised.value.result.attempts == 1
