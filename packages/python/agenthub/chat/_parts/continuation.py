"""Finds the turn that a page continues. After a tool in the browser, one answer consists of several turns."""

import asyncio
from dataclasses import dataclass

from agenthub._base.digests import digest
from agenthub._queries.browse import TaskInfo
from agenthub.chat._notes import ChatNotes
from agenthub.chat._parts.message import UiMessage
from agenthub.chat._parts.parts_reply import PartsReply
from agenthub.chat._relay import read_reply
from agenthub.chat._reply import NO_SUCH_ANSWER
from agenthub.chat._request import Continuation, NewTurn, Refusal, is_of_model
from agenthub.chat._tasks import UNFINISHED, ChatTasks, LatestTurn
from agenthub.chat._turn import turn_of

# The search index may get a turn this much later than the page.
INDEX_DELAYS_S = 0, 0.05, 0.1, 0.2, 0.4, 0.8, 1.6


@dataclass(frozen=True)
class LastTurn:
    """The last turn of an answer, and the message that this turn continues."""

    task_id: str
    base: UiMessage | None
    message_id: str | None = None
    """Set if the turn has ended."""
    message: UiMessage | None = None
    """Set if the turn has succeeded: the whole answer."""


async def last_turn_of(tasks: ChatTasks, notes: ChatNotes, post: Continuation) -> LastTurn:
    """Finds the last turn of the page's answer. Raises Refusal."""
    if post.task_id is not None:
        return await follow(tasks, notes, post.conversation, post.task_id)
    for seconds in INDEX_DELAYS_S:
        await asyncio.sleep(seconds)
        if latest := await tasks.latest(post.conversation):
            last = await follow(tasks, notes, post.conversation, latest.task_id)
            if last.message_id in (None, post.shown["id"]):
                return last
    raise Refusal(404, NO_SUCH_ANSWER)


def next_turn_of(post: Continuation, task_id: str, base: UiMessage) -> NewTurn:
    """The turn that continues an answer, which has the page's results."""
    answer = base | {"parts": list(filter(is_of_model, base["parts"]))}
    turn = turn_of(post.turn.user, post.turn.chat_id, [*post.turn.ui_messages, answer], post.turn.body)
    return NewTurn(task_id, unused_id=None, conversation=post.conversation, replaces=False, turn=turn)


async def successor_of(tasks: ChatTasks, conversation: str, task_id: str) -> LatestTurn | None:
    """The last turn that continues this one, if any. The search index may not have it yet."""
    last = None
    while task := await tasks.get(next_id_of(conversation, last.task_id if last else task_id)):
        last = LatestTurn(task.id, has_ended(task), task.question.number if task.question else 0)
    return last


async def follow(tasks: ChatTasks, notes: ChatNotes, conversation: str, task_id: str) -> LastTurn:
    if successor := await successor_of(tasks, conversation, task_id):
        task_id = successor.task_id
    task, base = await asyncio.gather(tasks.get(task_id), notes.base_of(task_id))
    if task is None or not has_ended(task):
        return LastTurn(task_id, base)
    reply = PartsReply(task_id, base=base)
    await read_reply(tasks, task_id, reply)
    message = reply.message
    return LastTurn(task_id, base, message["id"], message if reply.end == "succeeded" else None)


def has_ended(task: TaskInfo) -> bool:
    return task.state not in (*UNFINISHED, "unknown")


def next_id_of(conversation: str, task_id: str) -> str:
    """A turn has at most one successor, so only the first results count."""
    return f"{conversation}-{digest(task_id)}"
