"""What the replicas of a back end must know about a chat, beside its turns."""

import asyncio
import itertools
import time
from collections.abc import Mapping
from typing import Any, NamedTuple

from grpc import StatusCode

from agenthub._base.errors import HubError
from agenthub._hub import Hub
from agenthub._payloads.values import well_formed
from agenthub._tasks.fields import TaskFields
from agenthub.chat._json import ABSENT, parse, stringify
from agenthub.chat._parts.message import UiMessage
from agenthub.chat._tasks import publish_task

# Has the user's id, like the header "user", but is only on the tasks of chats.
CHAT_USER_HEADER = "agenthub-chat-user"
# Has the chat's id, on the turns of a route with the option `parts`.
CHAT_ID_HEADER = "agenthub-chat-id"
# Has the id of the turn that was unfinished when a route with the option `parts` published this one.
PREVIOUS_HEADER = "agenthub-chat-previous"

# A task with these fields expires before any worker can get it.
UNDELIVERED = TaskFields(delay_s=3600, ttl_s=60)
# A stop is looked for only in the last seconds of a longer request.
MAX_SECONDS = 120


class Owner(NamedTuple):
    """Whose chat a note belongs to."""

    user: str
    conversation: str


class Note(NamedTuple):
    value: Any
    """ABSENT if the history has omitted the payload."""


def headers_of(user: str, own: Mapping[str, str] | None = None) -> dict[str, str]:
    """The headers by which an erasure finds the tasks of a user."""
    # As in the id of the conversation.
    name = well_formed(user)
    return {"user": name, **(own or {}), CHAT_USER_HEADER: name}


def now_ms() -> int:
    return time.time_ns() // 1_000_000


class ChatNotes:
    """A note is a retained task that is cancelled at once.

    So it can be read by its id, only the first one with an id counts, and it is erased with its chat.
    """

    def __init__(self, hub: Hub, mailbox: str) -> None:
        self._hub = hub
        self._mailbox = mailbox

    async def add_stop(self, owner: Owner, at_ms: int) -> None:
        """Notes a stop for the turns that are not published yet."""
        for number in itertools.count():
            if await self._add(owner, stop_id_of(owner, at_ms // 1000, number), at_ms):
                return

    async def has_stop(self, owner: Owner, from_ms: int, to_ms: int) -> bool:
        """Whether the user has stopped the chat in this period."""

        async def has_stop_in(second: int) -> bool:
            number = 0
            while note := await self._get(stop_id_of(owner, second, number)):
                if (second * 1000 if note.value is ABSENT else note.value) > from_ms:
                    return True
                number += 1
            return False

        seconds = range(from_ms // 1000, to_ms // 1000 + 1)[-MAX_SECONDS:]
        return any(await asyncio.gather(*map(has_stop_in, seconds)))

    async def add_base(self, owner: Owner, task_id: str, message: UiMessage) -> UiMessage:
        """Notes the message that a turn continues. Returns the message that counts, which may be another request's."""
        is_new = await self._add(owner, base_id_of(task_id), message)
        return message if is_new else await self.base_of(task_id) or message

    async def base_of(self, task_id: str) -> UiMessage | None:
        """The message that a turn continues, if any. Raises HubError with NOT_FOUND if the broker has dropped it."""
        note = await self._get(base_id_of(task_id))
        if note and note.value is ABSENT:
            raise HubError(f"the history lacks the message that the task {task_id} continues", StatusCode.NOT_FOUND)
        return note.value if note else None

    async def add_saved(self, owner: Owner, task_id: str) -> None:
        """Notes that the partial answer of a turn is saved."""
        await self._add(owner, saved_id_of(task_id), value=True)

    async def is_saved(self, task_id: str) -> bool:
        """Whether `add_saved` was called."""
        return await self._get(saved_id_of(task_id)) is not None

    async def _add(self, owner: Owner, id: str, value: object) -> bool:
        """Returns whether the note is new."""
        fields = TaskFields(
            type="chat-note", context_id=owner.conversation, headers=headers_of(owner.user), retain=True
        )
        is_duplicate = await publish_task(self._hub, self._mailbox, id, stringify(value).decode(), UNDELIVERED | fields)
        await self._hub.cancel(self._mailbox, id)
        return not is_duplicate

    async def _get(self, id: str) -> Note | None:
        if not (found := await self._hub.get_task(self._mailbox, id, include_task=True, include_history=True)):
            return None
        record = found.record
        task = found.task or (record.task if record else None)
        if task is None or not task.size or (record and task.size != record.payload_bytes):
            return Note(ABSENT)
        return Note(parse(task.text()))


def stop_id_of(owner: Owner, second: int, number: int) -> str:
    return f"stop-{owner.conversation}-{second}-{number}"


def saved_id_of(task_id: str) -> str:
    return f"saved-{task_id}"


def base_id_of(task_id: str) -> str:
    return f"base-{task_id}"
