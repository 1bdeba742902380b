"""`read_turn` and `with_on_finish` behind a route. tests/testing/test_chat_crashes.py has the crashes."""

import asyncio
import json
import subprocess
import sys
import time
from dataclasses import replace
from queue import Queue

import pytest
from pydantic import BaseModel
from waiting import TIMEOUT_S

from agenthub import App, PermanentError, TaskFailedError, current_job
from agenthub.chat import ChatRoute, FinishedTurn, Turn, emit_part, read_turn, with_on_finish

HI = {"id": "m", "role": "user", "parts": [{"type": "text", "text": "Hi"}]}
APPROVAL = {"type": "tool-approval", "tool": "refund", "toolCallId": "key", "arguments": {"euros": 4}}


def done(text):
    return {"type": "text", "text": text, "state": "done"}


def route_of(hub, mailbox, **options):
    return ChatRoute(hub, mailbox, user=lambda scope: "ann", **{"parts": True} | options)


async def call(route, method, body=b"", *, stop_at=None):
    """Returns the chunks of the response, or else its status. The user stops the turn on getting `stop_at`."""
    incoming, sent = asyncio.Queue(), []
    incoming.put_nowait({"type": "http.request", "body": body})

    async def send(message):
        sent.append(message)
        if stop_at and stop_at in message.get("body", b""):
            await call(route, "DELETE")

    scope = {"type": "http", "method": method, "path": "/c/stream", "headers": [(b"content-type", b"application/json")]}
    await asyncio.wait_for(route(scope, incoming.get, send), TIMEOUT_S)
    lines = b"".join(each["body"] for each in sent[1:]).splitlines()
    return [json.loads(line[6:]) for line in lines if line.startswith(b"data: {")] or sent[0]["status"]


async def post(route, *messages, stop_at=None, **fields):
    return await call(route, "POST", json.dumps({"id": "c", "messages": messages, **fields}).encode(), stop_at=stop_at)


@pytest.mark.parametrize("size", [4, 6 * 2**20])
@pytest.mark.parametrize("is_async", [False, True])
def test_a_handler_reads_an_inline_or_an_uploaded_turn(hub, mailbox, size, is_async):
    file = {"type": "file", "mediaType": "image/png", "url": "data:," + "A" * size, "filename": "é\ud83d"}
    message, turns = HI | {"parts": [*HI["parts"], file]}, []

    async def on_loop(task, job):
        turns.append(await read_turn(task))

    async def main():
        hub.work(mailbox, on_loop if is_async else lambda task, job: turns.append(read_turn(task).result()))
        await post(route_of(hub, mailbox), message, model="small")

    asyncio.run(main())
    assert turns == [Turn("ann", "c", "Hi", [{"role": "user", "content": "Hi"}])]
    assert (turns[0].ui_messages, turns[0].body) == ([message], {"id": "c", "model": "small"})


@pytest.mark.parametrize(
    "payload", ["Hi", {"uiMessages": 1}, {"user": "", "chatId": "", "uiMessages": [1], "body": {}}]
)
def test_another_payload_is_no_turn(hub, mailbox, payload):
    hub.work(mailbox, lambda task, job: read_turn(task).result())
    with pytest.raises(TaskFailedError, match="give the chat route the option parts") as failure:
        hub.request(mailbox, payload).result(TIMEOUT_S)
    assert failure.value.result.attempts == 1


def test_a_turn_can_be_hashed_and_compared():
    turn = Turn("ann", "c", "Hi", ())
    assert {turn} == {replace(turn, ui_messages=[HI], body={"id": "c"})}


@pytest.mark.parametrize("value", ["NaN", "[" * 100_000 + "]" * 100_000], ids=["NaN", "deep"])
def test_a_body_that_python_cannot_store_is_refused(hub, mailbox, value):
    body = f'{{"id": "c", "messages": [{json.dumps(HI)}], "other": {value}}}'
    assert asyncio.run(call(route_of(hub, mailbox), "POST", body.encode())) == 400


def test_an_app_saves_the_message_before_the_turn_succeeds(address, mailbox):
    app, saved, keys = App(address=address), [], []

    async def save(turn):
        saved.append(turn)
        keys.append(current_job().step_key)

    @app.handler(mailbox)
    @with_on_finish(app, on_finish=save)
    async def answer(task, job):
        """Greets."""
        await emit_part(job, {"type": "start", "messageId": "own", "messageMetadata": {"n": 1}})
        yield (await read_turn(task)).text
        yield {"type": "finish", "finishReason": "length"}

    async def main():
        async with app:
            return await post(route_of(app, mailbox), HI), list(saved)

    chunks, at_end = asyncio.run(main())
    message = {"id": "own", "role": "assistant", "metadata": {"n": 1}, "parts": [done("Hi")]}
    assert at_end == saved == [FinishedTurn("ann", "c", message, "succeeded", "length")]
    assert chunks[-1] == {"type": "finish", "finishReason": "length"}
    assert len(keys) == 1
    assert app.handlers[mailbox].options["description"] == "Greets."


@pytest.mark.parametrize("state", ["stopped", "failed"])
@pytest.mark.parametrize("is_async", [False, True])
def test_a_partial_answer_is_saved_in_a_cleanup(hub, mailbox, state, is_async):
    saved = Queue()

    def in_thread(task, job):
        job.emit("So far")
        if state == "stopped":
            job.aborted.wait(TIMEOUT_S)
            return "Too late"
        raise PermanentError("lost")

    async def on_loop(task, job):
        return await asyncio.to_thread(in_thread, task, job)

    async def main():
        hub.work(mailbox, with_on_finish(hub, on_loop if is_async else in_thread, saved.put))
        chunks = await post(route_of(hub, mailbox), HI, stop_at=state == "stopped" and b"So far")
        return chunks[0]["messageId"], await asyncio.to_thread(saved.get, timeout=TIMEOUT_S)

    id, turn = asyncio.run(main())
    assert turn == FinishedTurn("ann", "c", {"id": id, "role": "assistant", "parts": [done("So far")]}, state, None)
    assert saved.empty()


def test_after_an_error_of_on_finish_the_answer_of_the_next_attempt_is_saved(hub, mailbox):
    saved = []

    def handler(task, job):
        yield f"Attempt {job.attempt}"

    def save(turn):
        if current_job().attempt == 1:
            raise ConnectionError("the database is down")
        saved.append(turn.message)

    hub.work(mailbox, with_on_finish(hub, handler, save), step_retry=False)
    asyncio.run(post(route_of(hub, mailbox, fields={"backoff_s": 0.001}), HI))
    assert [message["parts"] for message in saved] == [[done("Attempt 2")]]
    assert hub.get_task(mailbox, saved[0]["id"], include_history=True).result().replay_warnings == ()


def test_an_answer_with_an_approval_is_saved_once_with_its_decision(hub, mailbox):
    saved, route = [], route_of(hub, mailbox)

    def handler(task, job):
        job.emit("May I?")
        return "Refunded." if job.ask(APPROVAL, answer=object) else "Not refunded."

    hub.work(mailbox, with_on_finish(hub, handler, saved.append))
    chunks = asyncio.run(post(route, HI))
    id = next(chunk["approvalId"] for chunk in chunks if "approvalId" in chunk)
    assert saved == []

    tool = {"type": "tool-refund", "toolCallId": id, "input": {"euros": 4}, "providerExecuted": True}
    tool |= {"state": "approval-responded", "approval": {"id": id, "approved": True}}
    asyncio.run(post(route, HI, {"id": chunks[0]["messageId"], "role": "assistant", "parts": [done("May I?"), tool]}))
    parts = [done("May I?"), tool | {"state": "output-available", "output": None}, done("Refunded.")]
    assert [(turn.state, turn.message["parts"]) for turn in saved] == [("succeeded", parts)]


class Question(BaseModel):
    text: str


@pytest.mark.parametrize(
    ("result", "state", "text"), [({"text": "Ho"}, "succeeded", '{"text": "Ho"}'), ({}, "failed", None)]
)
def test_annotations_select_the_input_and_the_output(hub, mailbox, result, state, text):
    saved = Queue()

    def handler(question: Question, job) -> Question:
        job.emit({"type": "data-question", "data": question.text})
        return result

    hub.work(mailbox, with_on_finish(hub, handler, saved.put))
    asyncio.run(post(route_of(hub, mailbox, payload=lambda turn: {"text": turn.text}, fields={"max_attempts": 1}), HI))
    turn = saved.get(timeout=TIMEOUT_S)
    parts = [{"type": "data-question", "data": "Hi"}, *([done(text)] if text else [])]
    assert (turn.state, turn.message["parts"]) == (state, parts)


def test_a_task_that_is_no_turn_only_runs_the_handler(hub, mailbox):
    saved = []
    hub.work(mailbox, with_on_finish(hub, lambda task, job: "Hello", saved.append))
    assert hub.request(mailbox).result(TIMEOUT_S).text() == "Hello"
    assert saved == []


async def save_async(turn):
    raise AssertionError("not awaited")


@pytest.mark.parametrize(
    ("route", "work", "on_finish", "error"),
    [
        ({"parts": False}, {}, print, "needs a chat route with the option parts"),
        ({}, {"input": dict}, print, "annotate the handler's input"),
        ({}, {}, lambda turn: save_async(turn), "the handler must be an async function"),
    ],
)
def test_a_turn_that_cannot_be_saved_fails(hub, mailbox, route, work, on_finish, error):
    hub.work(mailbox, with_on_finish(hub, lambda task, job: "Hello", on_finish), **work)
    chunks = asyncio.run(post(route_of(hub, mailbox, error_text=lambda result: result.error, **route), HI))
    assert error in chunks[-1]["errorText"]


def test_an_async_on_finish_needs_an_async_handler():
    with pytest.raises(TypeError, match="the handler must be async too"):
        with_on_finish(App(), lambda task, job: None, save_async)


def test_emit_part_does_not_load_the_route():
    program = "import sys; from agenthub.chat import emit_part; print(*(m for m in sys.modules if '.chat.' in m))"
    assert subprocess.check_output([sys.executable, "-c", program], text=True).split() == ["agenthub.chat._output"]


@pytest.mark.parametrize("is_async", [False, True])
def test_an_interrupted_answer_is_saved_before_the_next_turn_starts(hub, mailbox, is_async, monkeypatch):
    # The worker's clock is ahead of the route's.
    monkeypatch.setattr("agenthub.chat._route.now_ms", lambda: int(time.time() * 1000) - 20_000)
    order = []

    def in_thread(task, job):
        order.append(text := read_turn(task).result().text)
        job.emit(f"Re {text}")
        return job.ask(APPROVAL, answer=object) if text == "Hi" else None

    async def on_loop(task, job):
        order.append(text := (await read_turn(task)).text)
        await job.emit(f"Re {text}")
        return await job.ask(APPROVAL, answer=object) if text == "Hi" else None

    def save(turn):
        order.append(turn.message["parts"][0]["text"])

    async def main():
        hub.work(mailbox, with_on_finish(hub, on_loop if is_async else in_thread, save), concurrency=1)
        await post(route := route_of(hub, mailbox), HI)
        await post(route, {"id": "m2", "role": "user", "parts": [{"type": "text", "text": "Bye"}]})

    asyncio.run(main())
    assert order == ["Hi", "Re Hi", "Bye", "Re Bye"]


def test_the_next_turn_waits_only_briefly_for_an_interrupted_answer(hub, mailbox, monkeypatch):
    monkeypatch.setattr("agenthub.chat._on_finish.MAX_WAIT_MS", 200)
    started, saved = Queue(), Queue()

    def handler(task, job):
        job.emit(text := read_turn(task).result().text)
        return job.ask(APPROVAL, answer=object) if text == "Hi" else started.put(text)

    def save(turn):
        if turn.message["parts"][0]["text"] == "Hi":
            saved.put(started.get(timeout=TIMEOUT_S))

    async def main():
        hub.work(mailbox, with_on_finish(hub, handler, save), concurrency=2)
        await post(route := route_of(hub, mailbox), HI)
        await post(route, {"id": "m2", "role": "user", "parts": [{"type": "text", "text": "Bye"}]})

    asyncio.run(main())
    assert saved.get(timeout=TIMEOUT_S) == "Bye"


def test_a_wait_in_on_finish_does_not_hold_the_turn(hub, mailbox):
    saved = []

    def save(turn):
        current_job().sleep(0)
        saved.append(turn.state)

    hub.work(mailbox, with_on_finish(hub, lambda task, job: "Hello", save))
    asyncio.run(asyncio.wait_for(post(route_of(hub, mailbox), HI), TIMEOUT_S))
    assert saved == ["succeeded"]
