"""The calls to the broker that start, find and stop the turns of a chat."""

import asyncio
from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import aclosing, contextmanager
from dataclasses import dataclass, field

from grpc import StatusCode

from agenthub._base.errors import HubError
from agenthub._hub import Hub
from agenthub._queries.browse import ListedState, TaskInfo, list_tasks, state_names
from agenthub._requests.questions import check_answerer
from agenthub._tasks.events import QuestionEvent, StreamEvent, SubtaskQuestionEvent
from agenthub._tasks.fields import TaskFields
from agenthub.chat._decision import Decision, decision_in, recorded_name
from agenthub.chat._request import NewTurn, is_turn_of
from agenthub.v1.broker_pb2 import ListTasksRequest

# Has the Unix milliseconds at which the request of a turn has arrived.
ARRIVAL_HEADER = "agenthub-chat-arrival"
UNFINISHED: tuple[ListedState, ...] = ("queued", "delayed", "running", "suspended")
# Without a broker, a publish would wait forever.
PUBLISH_TIMEOUT_S = 30
# Stored events arrive by the thousand, so other requests get the event loop after this many.
EVENTS_PER_SLICE = 256


@dataclass(frozen=True)
class LatestTurn:
    """The latest turn of a chat."""

    task_id: str
    has_ended: bool
    question: int = 0
    """The event number of its open question."""
    headers: Mapping[str, str] = field(default_factory=dict)
    """Only for an ended turn."""


class ChatTasks:
    """The tasks of the chats in one mailbox. All state is at the broker, so any replica can serve any chat."""

    def __init__(self, hub: Hub, mailbox: str) -> None:
        self._hub = hub
        self._mailbox = mailbox

    async def publish(self, new: NewTurn, payload: object, fields: TaskFields) -> str:
        """Publishes a turn, and returns its id. A repeated one is dropped."""
        fields = fields | TaskFields(context_id=new.conversation, serial_key=new.conversation, retain=True)
        is_duplicate = await publish_task(self._hub, self._mailbox, new.task_id, payload, fields)
        if not (new.unused_id and is_duplicate):
            return new.task_id
        # An edit is a repeated request only if no other turn has followed.
        latest = await (self.last_unfinished if new.is_ambiguous else self.latest)(new.conversation)
        if latest.task_id == new.task_id if latest else not new.is_ambiguous:
            return new.task_id
        await publish_task(self._hub, self._mailbox, new.unused_id, payload, fields)
        return new.unused_id

    async def latest(self, conversation: str) -> LatestTurn | None:
        """The latest turn; None if there is none, or if it has ended and the history is off."""
        return await self.last_unfinished(conversation) or await self._last_ended(conversation)

    async def last_unfinished(self, conversation: str) -> LatestTurn | None:
        """The latest of the unfinished turns, unless later ones wait behind a question."""
        if not (turns := await self._unfinished(conversation)):
            return None
        turn = next((each for each in turns if each.question), turns[0])
        return LatestTurn(turn.id, has_ended=False, question=turn.question.number if turn.question else 0)

    async def _unfinished(self, conversation: str) -> list[TaskInfo]:
        """The unfinished turns, newest first."""
        # The serial key saves a scan.
        query = ListTasksRequest(
            mailbox=self._mailbox, states=state_names(UNFINISHED), context_id=conversation, serial_key=conversation
        )
        tasks = list_tasks(self._hub._link, query)  # noqa: SLF001 - the hub's method has no such filter.
        turns = [task async for task in tasks if is_turn_of(conversation, task.id)]
        return sorted(turns, key=lambda task: task.accepted_at_ms)[::-1]

    async def _last_ended(self, conversation: str) -> LatestTurn | None:
        with ignoring(StatusCode.FAILED_PRECONDITION):
            records = self._hub.search(self._mailbox, context_id=conversation, id_prefix=conversation, page_size=1)
            async for record in records:
                if is_turn_of(conversation, record.task.id):
                    return LatestTurn(record.task.id, has_ended=True, headers=record.task.headers)
        return None

    async def stop(self, conversation: str) -> None:
        """Cancels the unfinished turns. The newest comes first, or it would start when the one before it ends."""
        for task in await self._unfinished(conversation):
            await self.cancel(task.id)

    async def stop_earlier(self, conversation: str, at_ms: int) -> None:
        """Cancels the unfinished turns whose requests have arrived before this time."""
        for listed in await self._unfinished(conversation):
            found = await self._hub.get_task(self._mailbox, listed.id, include_task=True)
            arrival = found.task.headers.get(ARRIVAL_HEADER) if found and found.task else None
            if arrival and float(arrival) < at_ms:
                await self.cancel(listed.id)

    async def cancel(self, id: str) -> None:
        """Cancels one turn."""
        await self._hub.cancel(self._mailbox, id)

    async def get(self, id: str) -> TaskInfo | None:
        """What the broker knows about a turn."""
        return await self._hub.get_task(self._mailbox, id, include_history=True)

    def events(self, id: str) -> aclosing[AsyncGenerator[StreamEvent, None]]:
        """The events of a turn, from the first one."""
        return aclosing(self._sliced_events(id))

    async def _sliced_events(self, id: str) -> AsyncGenerator[StreamEvent, None]:
        count = 0
        async with aclosing(aiter(self._hub.events(self._mailbox, id))) as events:
            async for event in events:
                yield event
                if (count := count + 1) % EVENTS_PER_SLICE == 0:
                    await asyncio.sleep(0)

    async def is_open(self, id: str, question: int) -> bool:
        """Whether a question still waits. Its answer may be the next event, so only the task's state is conclusive."""
        task = await self._hub.get_task(self._mailbox, id)
        asked = (task.question, *task.subtask_questions) if task else ()
        return any(each and each.number == question for each in asked)

    async def is_answerer(self, id: str, question: QuestionEvent) -> bool:
        """Whether the chat's user may answer a question. That the back end has `manage` is not enough."""
        link = self._hub._link  # noqa: SLF001 - not public, so not a method of the hub.
        found = await asyncio.to_thread(check_answerer, link, self._mailbox, id, question, for_end_user=True)
        return found.is_answerer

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

    async def decision_on(self, asked: SubtaskQuestionEvent) -> Decision | None:
        """Reads from a sub-task's events how its closed question was answered; None if they can't be read."""
        question, was_asked = asked.question, False
        with ignoring(StatusCode.PERMISSION_DENIED, StatusCode.NOT_FOUND):
            async with aclosing(aiter(self._hub.events(asked.mailbox, asked.task_id))) as events:
                async for event in events:
                    if was_asked and event.kind == "input":
                        return decision_in(event.content)
                    if event.kind != "question" or (was_asked and 0 < event.opened_number == question.opened_number):
                        continue
                    # A sub-task that runs again after a replay has lost its earlier events.
                    if event.at_ms > question.at_ms:
                        return None
                    was_asked = event.at_ms == question.at_ms and event.content.payload == question.content.payload
        return False if was_asked else None


async def publish_task(hub: Hub, mailbox: str, id: str, payload: object, fields: TaskFields) -> bool | None:
    """Returns whether the id was in use, or None if that is unknown."""
    try:
        async with asyncio.timeout(PUBLISH_TIMEOUT_S):
            return (await hub.publish(mailbox, payload, **(fields | TaskFields(id=id)))).duplicate
    except TimeoutError:
        raise HubError("the broker has not acknowledged the task", StatusCode.DEADLINE_EXCEEDED) from None
    except HubError as error:
        # A chat derives its ids from what makes a repeat, so the payload may differ.
        if (error.code, error.field) == (StatusCode.ALREADY_EXISTS, "task.id"):
            return True
        raise


@contextmanager
def ignoring(*codes: StatusCode) -> Iterator[None]:
    try:
        yield
    except HubError as error:
        if error.code not in codes:
            raise
