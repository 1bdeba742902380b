"""The ASGI application for `useChat`."""

import contextlib
import inspect
import re
import uuid
from collections.abc import Awaitable, Callable
from functools import partial

from grpc import StatusCode

from agenthub._app.app import App
from agenthub._base.arguments import InvalidArgument, checked_name, invalid
from agenthub._base.errors import HubError
from agenthub._base.logs import log
from agenthub._hub import Hub
from agenthub._tasks.fields import TaskFields, task_with
from agenthub._tasks.messages import Result
from agenthub.chat._http import Disconnected, Exchange, Receive, Scope, Send, Write
from agenthub.chat._relay import Reading, relay
from agenthub.chat._reply import NOT_STORED, Reply
from agenthub.chat._request import Continuation, Refusal, Turn, conversation_of, parse_post
from agenthub.chat._tasks import RESERVED_FIELDS, ChatTasks

STREAM_PATH = re.compile(r"/([^/]+)/stream\Z")
FAILED = "The assistant could not answer."
UNAVAILABLE = "The assistant is not available. Try again later."


class ChatRoute:
    """An ASGI application for the AI SDK's `useChat`: `api.mount("/api/chat", ChatRoute(app, "type:support", user=…))`.

    Each turn is a task for `mailbox`, which outlives the request, the back end and its worker. `hub` is a Hub, or an
    App that runs while requests arrive.

    - `POST <api>` sends a message or approvals, or regenerates an answer.
    - `GET <api>/<chat id>/stream` resumes the latest turn.
    - `DELETE <api>/<chat id>/stream` cancels the unfinished turn.

    `user(scope)` returns the id of the user who has sent the request, or None to refuse it with 401. Chat ids come from
    the browser, so only this id keeps one user from reading, approving and stopping the turns of another.

    `payload(turn)` returns the payload of a turn's task; the default is the text of the new message. `user` and
    `payload` run on the event loop, and may be async. Their exceptions reach the web framework.

    `fields` are further fields of each task, such as `budget`. `error_text(result)` returns what the user reads if a
    task fails; the default is a fixed sentence, because errors may contain secrets. `max_body_bytes` limits the body of
    a request, which contains the whole conversation.
    """

    def __init__(
        self,
        hub: Hub | App,
        mailbox: str,
        *,
        user: Callable[[Scope], str | None | Awaitable[str | None]],
        payload: Callable[[Turn], object] = lambda turn: turn.text,
        fields: TaskFields | None = None,
        error_text: Callable[[Result], str] = lambda result: FAILED,
        max_body_bytes: int = 2**20,
    ) -> None:
        if not isinstance(hub, Hub | App):
            raise invalid("hub", "a Hub or an App", hub)
        if not checked_name(mailbox, "mailbox"):
            raise invalid("mailbox", "a mailbox, such as type:support", mailbox)
        for name, function in (("user", user), ("payload", payload), ("error_text", error_text)):
            if not callable(function):
                raise invalid(name, "a function", function)
        if not isinstance(max_body_bytes, int) or max_body_bytes < 1:
            raise invalid("max_body_bytes", "a positive integer", max_body_bytes)
        self._hub = hub
        self._mailbox = mailbox
        self._user = user
        self._payload = payload
        self._fields = checked_fields(fields or {})
        self._error_text = error_text
        self._max_body_bytes = max_body_bytes

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles one HTTP request."""
        if scope["type"] != "http":
            raise ValueError(f"a ChatRoute handles only HTTP requests, not {scope['type']}")
        with contextlib.suppress(Disconnected):
            await self._handle(Exchange(scope, receive, send))

    async def _handle(self, exchange: Exchange) -> None:
        tasks = ChatTasks(self._hub.hub if isinstance(self._hub, App) else self._hub, self._mailbox)
        try:
            reading = await self._route(exchange, tasks, await self._user_of(exchange.scope))
        except Refusal as refusal:
            await exchange.refuse(refusal)
        except HubError as error:
            if error.limit == "limits.taskBytes":
                return await exchange.refuse(Refusal(413, "The conversation is too long."))
            log.exception("a chat request for %s has failed", self._mailbox)
            await exchange.refuse(Refusal(503, UNAVAILABLE))
        else:
            await (exchange.stream(partial(self._relay, tasks, reading)) if reading else exchange.send_empty())

    async def _user_of(self, scope: Scope) -> str:
        user = await resolved(self._user(scope))
        if user is None or user == "":
            raise Refusal(401, "Sign in to chat.")
        # The texts of different objects may be equal, and their users would then share their chats.
        if not isinstance(user, str):
            raise TypeError(f"user() must return a string, not {type(user).__name__}")
        return user

    async def _route(self, exchange: Exchange, tasks: ChatTasks, user: str) -> Reading | None:
        """Does what the request asks for, and returns the turn that the response streams."""
        method = exchange.scope["method"]
        if method == "POST":
            return await self._post(exchange, tasks, user)
        if method not in ("GET", "DELETE") or not (path := STREAM_PATH.search(exchange.scope["path"])):
            raise Refusal(404, "Use POST for a message, and GET or DELETE for <chat id>/stream.")
        conversation = conversation_of(user, path[1])
        if method == "DELETE":
            await tasks.stop(conversation)
            return None
        latest = await tasks.latest(conversation)
        return Reading(latest.task_id, has_ended=latest.has_ended) if latest else None

    async def _post(self, exchange: Exchange, tasks: ChatTasks, user: str) -> Reading:
        post = parse_post(user, await exchange.read_json(self._max_body_bytes), uuid.uuid4().hex)
        if isinstance(post, Continuation):
            return Reading(post.task_id, post.decisions, user=user)
        return Reading(await tasks.start(post, await resolved(self._payload(post.turn)), self._fields))

    async def _relay(self, tasks: ChatTasks, reading: Reading, write: Write) -> None:
        try:
            await relay(tasks, reading, Reply(reading.task_id, self._error_text), write)
        except Disconnected:
            raise
        except Exception as error:
            if not (isinstance(error, HubError) and error.code == StatusCode.NOT_FOUND):
                log.exception("a chat request for %s has failed", self._mailbox)
                await write([{"type": "error", "errorText": UNAVAILABLE}])
            elif not reading.has_ended:
                await write([{"type": "error", "errorText": NOT_STORED}])


def checked_fields(fields: TaskFields) -> TaskFields:
    for name, value in fields.items():
        if name in RESERVED_FIELDS:
            raise InvalidArgument(f"the field {name} can't be set for the turns of a chat")
        try:
            task_with(name, value)
        except ValueError as error:
            raise InvalidArgument(f"fields: {name}={value!r}: {error}") from None
    return fields.copy()


async def resolved(value: object) -> object:
    return await value if inspect.isawaitable(value) else value
