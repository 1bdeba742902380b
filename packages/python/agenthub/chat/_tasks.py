"""The calls to the broker that start, find and stop the turns of a chat."""

import asyncio
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, contextmanager
from typing import NamedTuple

from grpc import StatusCode

from agenthub._base.errors import HubError
from agenthub._hub import Hub
from agenthub._queries.browse import ListedState
from agenthub._requests.questions import is_answerer
from agenthub._tasks.events import QuestionEvent, StreamEvent, SubtaskQuestionEvent
from agenthub._tasks.fields import TaskFields
from agenthub.chat._decision import decision_in_answer, recorded_name
from agenthub.chat._request import Decision, NewTurn, is_turn_of

# The fields of a turn's task that a back end can't choose.
RESERVED_FIELDS = ("id", "context_id", "serial_key", "if_busy", "retain", "repeat")
UNFINISHED: tuple[ListedState, ...] = ("queued", "delayed", "running", "suspended")
# Has the user's id, like the header "user", but is only on turns.
CHAT_USER_HEADER = "agenthub-chat-user"
# Without a broker, a publish would wait forever.
PUBLISH_TIMEOUT_S = 30


class Latest(NamedTuple):
    task_id: str
    has_ended: bool


class ChatTasks:
    """The tasks of the chats in one mailbox. All state is at the broker, so any replica can serve any chat."""

    def __init__(self, hub: Hub, mailbox: str) -> None:
        self._hub = hub
        self._mailbox = mailbox

    async def start(self, new: NewTurn, payload: object, fields: TaskFields) -> str:
        """Publishes a turn, which cancels the chat's unfinished turns, and returns its id. A repeated one is dropped."""
        key = new.conversation
        fields = fields | TaskFields(context_id=key, serial_key=key, if_busy="interrupt", retain=True)
        fields["headers"] = {"user": new.turn.user, **(fields.get("headers") or {}), CHAT_USER_HEADER: new.turn.user}
        is_duplicate = await self._publish(new.task_id, payload, fields)
        if not (new.unused_id and is_duplicate):
            return new.task_id
        # An edit is a repeated request only if no other turn has followed.
        latest = await self.latest(new.conversation)
        if not latest or latest.task_id == new.task_id:
            return new.task_id
        await self._publish(new.unused_id, payload, fields)
        return new.unused_id

    async def _publish(self, id: str, payload: object, fields: TaskFields) -> bool | None:
        """Returns whether the id was in use, or None if that is unknown."""
        try:
            async with asyncio.timeout(PUBLISH_TIMEOUT_S):
                return (await self._hub.publish(self._mailbox, payload, **(fields | TaskFields(id=id)))).duplicate
        except TimeoutError:
            raise HubError("the broker has not acknowledged the task", StatusCode.DEADLINE_EXCEEDED) from None

    async def latest(self, conversation: str) -> Latest | None:
        """The latest turn; None if there is none, or if it has ended and the history is off."""
        if unfinished := await self._unfinished(conversation):
            return Latest(unfinished[-1], has_ended=False)
        ended = await self._last_ended(conversation)
        return Latest(ended, has_ended=True) if ended else None

    async def _unfinished(self, conversation: str) -> list[str]:
        """The ids of the unfinished turns, oldest first."""
        tasks = self._hub.list_tasks(self._mailbox, states=UNFINISHED, context_id=conversation)
        turns = [task async for task in tasks if is_turn_of(conversation, task.id)]
        return [task.id for task in sorted(turns, key=lambda task: task.accepted_at_ms)]

    async def _last_ended(self, conversation: str) -> str | None:
        with ignoring(StatusCode.FAILED_PRECONDITION):
            records = self._hub.search(self._mailbox, context_id=conversation, id_prefix=conversation, page_size=1)
            async for record in records:
                if is_turn_of(conversation, record.task.id):
                    return record.task.id
        return None

    async def stop(self, conversation: str) -> None:
        """Cancels the unfinished turns."""
        for id in await self._unfinished(conversation):
            await self._hub.cancel(self._mailbox, id)

    def events(self, id: str) -> aclosing[AsyncGenerator[StreamEvent, None]]:
        """The events of a turn, from the first one."""
        return aclosing(aiter(self._hub.events(self._mailbox, id)))

    async def is_open(self, id: str, question: int) -> bool:
        """Whether a question still waits. Its answer may be the next event, so only the task's state is conclusive."""
        task = await self._hub.get_task(self._mailbox, id)
        asked = (task.question, *task.subtask_questions) if task else ()
        return any(each and each.number == question for each in asked)

    async def is_answerer(self, id: str, question: QuestionEvent) -> bool:
        """Whether the back end is among those who may answer a question."""
        link = self._hub._link  # noqa: SLF001 - not public, so not a method of the hub.
        return not question.answerers or await asyncio.to_thread(is_answerer, link, self._mailbox, id, question)

    async def answer(self, id: str, question: int, decision: Decision, user: str = "") -> None:
        """Answers an approval, unless it has an answer or its task has ended."""
        with ignoring(StatusCode.FAILED_PRECONDITION, StatusCode.NOT_FOUND):
            # `on_question` uses the same id, so only the first answer counts.
            await self._hub.answer(
                self._mailbox,
                id,
                decision,
                id=f"question-{question}",
                question=question,
                on_behalf_of=recorded_name(user),
            )
            return
        # Below feature level 5, an answer can't name its user.
        if user:
            await self.answer(id, question, decision)

    async def decision_on(self, asked: SubtaskQuestionEvent) -> Decision | None:
        """Reads from a sub-task's events how its closed question was answered; None if they can't be read."""
        question, was_asked = asked.question, False
        with ignoring(StatusCode.PERMISSION_DENIED, StatusCode.NOT_FOUND):
            async with aclosing(aiter(self._hub.events(asked.mailbox, asked.task_id))) as events:
                async for event in events:
                    if was_asked and event.kind == "input":
                        return decision_in_answer(event.content)
                    if event.kind != "question" or (was_asked and 0 < event.opened_number == question.opened_number):
                        continue
                    # A sub-task that runs again after a replay has lost its earlier events.
                    if event.at_ms > question.at_ms:
                        return None
                    was_asked = event.at_ms == question.at_ms and event.content.payload == question.content.payload
        return False if was_asked else None


@contextmanager
def ignoring(*codes: StatusCode) -> Iterator[None]:
    try:
        yield
    except HubError as error:
        if error.code not in codes:
            raise
