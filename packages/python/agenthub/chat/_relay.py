"""Follows the events of a turn for one response."""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from agenthub._tasks.events import QuestionEvent, StreamEvent
from agenthub.chat._decision import Decision, answer_for, tool_call_in
from agenthub.chat._http import Write
from agenthub.chat._reply import NOT_STORED, Reply
from agenthub.chat._tasks import ChatTasks


@dataclass(frozen=True)
class Reading:
    """The turn that a response is about."""

    task_id: str
    decisions: Mapping[int, Decision] | None = None
    """Set if a page continues its answer: whether the user has approved, by the event number of the question."""
    has_ended: bool = False
    """Set if a page resumes a turn that has ended."""
    user: str = ""
    """Who has made the decisions."""
    question: int = 0
    """Set if a page resumes a turn that asks: the event number of the question."""


async def relay(tasks: ChatTasks, reading: Reading, reply: Reply, write: Write) -> None:
    """Writes the chunks of a turn until it ends or needs an approval, and passes the user's decisions to the task."""
    decisions = reading.decisions or {}
    # The page gets the events that it has seen as one update, so that its text does not flicker.
    seen = math.inf if reading.has_ended else max([reading.question, *decisions])
    # A start clears the page's answer, so it waits for an event if the broker may have forgotten the task.
    has_started, is_first = seen == 0 and reading.decisions is None, True
    if has_started:
        await write(reply.start())

    async with tasks.events(reading.task_id) as events:
        async for event in events:
            if not has_started and is_first and event.kind == "end" and event.incomplete:
                # The page has the only copy of the text.
                if not reading.has_ended:
                    await write([{"type": "error", "errorText": NOT_STORED}])
                return
            is_first = False
            approval = await users_approval(tasks, reading.task_id, event)
            chunks, is_last = reply.add(event, is_for_user=approval is not None), event.kind == "end"
            if approval:
                if (decision := decisions.get(event.number)) is not None:
                    await tasks.answer(
                        reading.task_id, event.number, answer_for(decision, approval.schema), reading.user
                    )
                else:
                    is_last = await tasks.is_open(reading.task_id, event.number)
                if not is_last and event.kind == "subtask_question":
                    chunks += reply.decide(event.number, await tasks.decision_on(event))
            # The decision on the task's own approval is a later event.
            has_caught_up = event.number >= seen and not (approval and event.kind == "question")
            if has_started:
                await write(chunks)
            elif is_last or has_caught_up:
                await write(reply.start())
                has_started = True
            if is_last:
                break
    await write(reply.finish())


async def read_reply(
    tasks: ChatTasks, task_id: str, reply: Reply, is_last: Callable[[StreamEvent], bool] = lambda event: False
) -> None:
    """Applies the events of a turn to a reply that no page gets, up to the end or to the event that `is_last` accepts."""
    async with tasks.events(task_id) as events:
        async for event in events:
            if is_last(event):
                return
            approval = await users_approval(tasks, task_id, event)
            reply.add(event, is_for_user=approval is not None)
            if approval and event.kind == "subtask_question":
                reply.decide(event.number, await tasks.decision_on(event))


async def users_approval(tasks: ChatTasks, task_id: str, event: StreamEvent) -> QuestionEvent | None:
    """The question in the event, if it is an approval on which the user may decide."""
    question = event.question if event.kind == "subtask_question" else event
    if question.kind != "question" or not tool_call_in(question.content):
        return None
    return question if await tasks.is_answerer(task_id, question) else None
