"""`with_on_finish` saves the message of an undisturbed run once, wherever the worker crashes."""

import pytest

from agenthub import App
from agenthub.chat import with_on_finish

HEADERS = {"agenthub-chat-user": "ann", "agenthub-chat-id": "c"}


def in_thread(task, job):
    job.step("plan", lambda: job.emit("Plan.").result())
    job.emit({"type": "data-note", "data": 1})
    job.step("answer", lambda: job.emit("Answer.").result())


async def on_loop(task, job):
    await job.step("plan", lambda: job.emit("Plan."))
    await job.emit({"type": "data-note", "data": 1})
    await job.step("answer", lambda: job.emit("Answer."))


@pytest.mark.parametrize("handler", [in_thread, on_loop])
def test_the_message_is_saved_once_after_a_crash_at_each_step(agenthub, handler):
    app, saved = App(), []
    app.handler("type:chat")(with_on_finish(app, handler, saved.append))

    def run(crash_after):
        saved.clear()
        id = f"chat-{'0' * 32}-{crash_after or 0:032}"
        agenthub.run(app, "type:chat", id=id, headers=HEADERS, crash_after=crash_after)
        return [(turn.state, turn.message["parts"]) for turn in saved]

    plan, answer = ({"type": "text", "text": text, "state": "done"} for text in ("Plan.", "Answer."))
    expected = [("succeeded", [plan, {"type": "data-note", "data": 1}, answer])]
    assert [run(crash_after) for crash_after in (None, 1, 2, 3, 4)] == [expected] * 5
