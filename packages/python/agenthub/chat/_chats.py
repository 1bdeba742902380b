"""Starts, continues, resumes and stops the turns of a route."""

import asyncio
import inspect
from collections.abc import Callable
from typing import Any, NamedTuple

from grpc import StatusCode

from agenthub._base.arguments import InvalidArgument
from agenthub._base.errors import HubError
from agenthub._hub import Hub
from agenthub._payloads.upload import Upload
from agenthub._tasks.fields import TaskFields
from agenthub.chat._notes import CHAT_ID_HEADER, PREVIOUS_HEADER, UNDELIVERED, ChatNotes, Owner, headers_of, now_ms
from agenthub.chat._options import ChatOptions, check_fields
from agenthub.chat._parts.browser_results import with_browser_results
from agenthub.chat._parts.continuation import last_turn_of, next_id_of, next_turn_of, successor_of
from agenthub.chat._parts.message import UiMessage
from agenthub.chat._parts.parts_reply import PartsReply
from agenthub.chat._relay import Reading
from agenthub.chat._reply import Reply, text_of_failure
from agenthub.chat._request import Continuation, NewTurn, id_of
from agenthub.chat._tasks import ARRIVAL_HEADER, ChatTasks
from agenthub.chat._text_reply import TextReply
from agenthub.chat._turn import Turn, encode_turn, range_of_earlier_messages

# Has a hash of the id of the message that a turn answers.
MESSAGE_HEADER = "agenthub-chat-message"
# Has the range of bytes of a turn's payload that the history omits.
TRANSCRIPT_HEADER = "agenthub-chat-transcript"
# A full mailbox delays a note.
NOTE_TIMEOUT_S = 1


class Answer(NamedTuple):
    """What a response streams."""

    reading: Reading
    reply: Reply


class Chats:
    """The chats of one route."""

    def __init__(self, hub: Hub, options: ChatOptions, log: Callable[[Exception], None]) -> None:
        self.tasks = ChatTasks(hub, options.mailbox)
        self._notes = ChatNotes(hub, options.mailbox)
        self._options = options
        self._log = log

    async def start(
        self, post: NewTurn, arrived_at_ms: int, base: UiMessage | None = None, shown: UiMessage | None = None
    ) -> Answer:
        """Publishes a turn, whose request has arrived at that time."""
        turn, options = post.turn, self._options
        fields = await self._fields_of(post, arrived_at_ms)
        payload = await resolved(options.payload(turn)) if options.payload else turn.text

        async def has_stop(log: Callable[[Exception], None]) -> bool:
            try:
                return await self._notes.has_stop(Owner(turn.user, post.conversation), arrived_at_ms, now_ms())
            except HubError as error:
                # An outage of the history must not keep users from chatting.
                log(error)
                return False

        if was_stopped := await has_stop(lambda error: None):
            # A stopped turn must not interrupt the user's next message.
            fields |= UNDELIVERED | TaskFields(if_busy="queue")
        if options.parts and not options.payload:
            task_id = await self._publish_turn(post, fields)
        else:
            task_id = await self.tasks.publish(post, payload, fields)
        # A stop that comes after this check finds the task.
        if was_stopped or await has_stop(self._log):
            await self.tasks.cancel(task_id)
        return self._answer(Reading(task_id), base, shown)

    async def continue_answer(self, post: Continuation, arrived_at_ms: int) -> Answer:
        """Passes the page's decisions to its turn, or starts a turn with the results of its tools."""
        user = post.turn.user
        if not self._options.parts:
            return self._answer(Reading(post.shown["id"], post.decisions, user=user))
        last = await last_turn_of(self.tasks, self._notes, post)
        stored = last.message if last.message_id == post.shown["id"] else None
        if not (answered := stored and with_browser_results(stored, post.shown)):
            decisions = post.decisions if last.task_id == post.task_id else {}
            return self._answer(Reading(last.task_id, decisions, user=user), last.base, post.shown)
        task_id = next_id_of(post.conversation, last.task_id)
        base = await self._notes.add_base(Owner(user, post.conversation), task_id, answered)
        return await self.start(next_turn_of(post, task_id, base), arrived_at_ms, base, post.shown)

    async def resume(self, conversation: str, after: str | None) -> Answer | None:
        """The turn to resume, if any. `after` is the id of the page's last message, if the page has named it."""
        skips_ended = self._options.resume == "unfinished"
        find = self.tasks.last_unfinished if skips_ended and after is None else self.tasks.latest
        if not (latest := await find(conversation)):
            return None
        if skips_ended and latest.has_ended and latest.headers.get(MESSAGE_HEADER) != id_of(after or ""):
            return None
        if self._options.parts and latest.has_ended:
            latest = await successor_of(self.tasks, conversation, latest.task_id) or latest
        base = await self._notes.base_of(latest.task_id) if self._options.parts else None
        return self._answer(Reading(latest.task_id, has_ended=latest.has_ended, question=latest.question), base)

    async def stop(self, owner: Owner, arrived_at_ms: int) -> None:
        """Cancels the unfinished turns, and those whose requests have arrived but are not published yet."""
        await self.tasks.stop(owner.conversation)
        try:
            await asyncio.wait_for(self._notes.add_stop(owner, arrived_at_ms), NOTE_TIMEOUT_S)
        except (TimeoutError, HubError) as error:
            self._log(error)
        # A turn may have been published before the note.
        await self.tasks.stop_earlier(owner.conversation, arrived_at_ms)

    async def _fields_of(self, post: NewTurn, arrived_at_ms: int) -> TaskFields:
        given = self._options.fields
        fields: TaskFields = await resolved(given(post.turn)) if callable(given) else given
        try:
            check_fields(fields)
        except InvalidArgument as error:
            raise HubError(str(error), StatusCode.INVALID_ARGUMENT) from None
        headers = headers_of(post.turn.user, fields.get("headers")) | self._own_headers(post.turn)
        if self._options.parts and (previous := await self.tasks.last_unfinished(post.conversation)):
            headers[PREVIOUS_HEADER] = previous.task_id
        headers[ARRIVAL_HEADER] = str(arrived_at_ms)
        return {**fields, "headers": headers, "if_busy": "interrupt" if post.replaces else self._options.if_busy}

    def _own_headers(self, turn: Turn) -> dict[str, str]:
        headers = {CHAT_ID_HEADER: turn.chat_id} if self._options.parts else {}
        if self._options.resume == "unfinished" and turn.ui_messages and turn.ui_messages[-1]["role"] == "user":
            headers[MESSAGE_HEADER] = id_of(turn.ui_messages[-1]["id"])
        return headers

    async def _publish_turn(self, post: NewTurn, fields: TaskFields) -> str:
        payload, fields = encode_turn(post.turn), fields | TaskFields(content_type="application/json")
        if self._options.shorten and (earlier := range_of_earlier_messages(post.turn)):
            fields["headers"] = {**(fields["headers"] or {}), TRANSCRIPT_HEADER: earlier}
        try:
            return await self.tasks.publish(post, payload, fields)
        except HubError as error:
            if error.limit != "limits.taskBytes":
                raise
        return await self.tasks.publish(post, Upload(payload), fields)

    def _answer(self, reading: Reading, base: UiMessage | None = None, shown: UiMessage | None = None) -> Answer:
        error_text = self._options.error_text
        if self._options.parts:
            return Answer(reading, PartsReply(reading.task_id, base=base, shown=shown, error_text=error_text))
        return Answer(reading, TextReply(reading.task_id, error_text or text_of_failure))


async def resolved(value: object) -> Any:
    return await value if inspect.isawaitable(value) else value
