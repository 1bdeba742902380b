"""The ASGI application for `useChat`."""

import contextlib
import copy
import re
import uuid
from collections.abc import Awaitable, Callable
from functools import partial
from urllib.parse import parse_qs

from grpc import StatusCode

from agenthub._app.app import App
from agenthub._base.errors import HubError
from agenthub._base.logs import log
from agenthub._hub import Hub
from agenthub._tasks.fields import TaskFields
from agenthub._tasks.messages import Result
from agenthub.chat._chats import Answer, Chats, resolved
from agenthub.chat._http import Disconnected, Exchange, Receive, Scope, Send, Write
from agenthub.chat._notes import Owner, now_ms
from agenthub.chat._options import ChatOptions, FieldsOf, IfBusy, Resume, check_hub, hub_of
from agenthub.chat._relay import relay
from agenthub.chat._reply import NOT_STORED
from agenthub.chat._request import NewTurn, Refusal, conversation_of, parse_post
from agenthub.chat._turn import Turn

MAX_BODY_BYTES = 2**20
MAX_BODY_BYTES_WITH_PARTS = 32 * 2**20
STREAM_PATH = re.compile(r"/([^/]+)/stream/?\Z")
UNAVAILABLE = "The assistant is not available. Try again later."


class ChatRoute:
    """An ASGI application for the AI SDK's `useChat`: `api.mount("/api/chat", ChatRoute(app, "type:support", user=…))`.

    Each turn is a task for `mailbox`, which outlives the request, the back end and its worker. `hub` is a Hub, or an
    App that runs while requests arrive.

    - `POST <api>` sends a message, approvals or the results of tools, or regenerates an answer.
    - `GET <api>/<chat id>/stream` resumes the latest turn.
    - `DELETE <api>/<chat id>/stream` cancels the unfinished turn.

    `user(scope)` returns the id of the user who has sent the request, or None to refuse it with 401. Chat ids come from
    the browser, so only this id keeps one user from reading, approving and stopping the turns of another.

    With `parts`, the page gets all parts of an answer, such as reasoning, tool results and data, and may send
    attachments and the results of its own tools. Without it, there are only text and approvals.

    With `shorten`, the history omits the messages before the user's last one from an ended turn above 16 KiB. Such a
    turn can't be run again. The option applies only with `parts` and without `payload`.

    `payload(turn)` returns the payload of a turn's task. The default is the text of the new message; with `parts`, it is
    the turn for `read_turn`. `fields` are further fields of each task, such as `budget`, or a function that returns them
    for a turn. `user`, `payload` and `fields` run on the event loop, and may be async. Their exceptions reach the web
    framework.

    `if_busy` says what a new message does to the chat's unfinished turn: cancel it, or wait behind it. `resume` says
    which turn a page resumes; choose `unfinished` if pages load the ended answers from a database.

    `error_text(result)` returns what the user reads if a task fails; the default is `result.public_error`, or else a
    fixed sentence. `result.error` may have secrets. `max_body_bytes` limits the body of a request, which contains the
    whole conversation. The default is 1 MiB; with `parts`, it is 32 MiB.
    """

    def __init__(
        self,
        hub: Hub | App,
        mailbox: str,
        *,
        user: Callable[[Scope], str | None | Awaitable[str | None]],
        parts: bool = False,
        shorten: bool = False,
        payload: Callable[[Turn], object] | None = None,
        fields: TaskFields | FieldsOf | None = None,
        if_busy: IfBusy = "interrupt",
        resume: Resume = "latest",
        error_text: Callable[[Result], str] | None = None,
        max_body_bytes: int | None = None,
    ) -> None:
        check_hub(hub)
        if max_body_bytes is None:
            max_body_bytes = MAX_BODY_BYTES_WITH_PARTS if parts else MAX_BODY_BYTES
        self._hub = hub
        self._options = ChatOptions(
            mailbox, user, parts, shorten, payload, copy.copy(fields or {}), if_busy, resume, error_text, max_body_bytes
        )

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles one HTTP request."""
        if scope["type"] != "http":
            raise ValueError(f"a ChatRoute handles only HTTP requests, not {scope['type']}")
        with contextlib.suppress(Disconnected):
            await self._handle(Exchange(scope, receive, send))

    async def _handle(self, exchange: Exchange) -> None:
        arrived_at_ms, chats = now_ms(), Chats(hub_of(self._hub), self._options, self._log)
        try:
            route = self._post if exchange.scope["method"] == "POST" else self._resume_or_stop
            answer = await route(exchange, chats, await self._user_of(exchange.scope), arrived_at_ms)
        except Refusal as refusal:
            await exchange.refuse(refusal)
        except HubError as error:
            await exchange.refuse(self._refusal_for(error))
        else:
            await (exchange.stream(partial(self._relay, chats, answer)) if answer else exchange.send_empty())

    def _refusal_for(self, error: HubError) -> Refusal:
        if error.limit in ("limits.taskBytes", "limits.payloadBytes"):
            return Refusal(413, "The conversation is too long.")
        if error.code == StatusCode.NOT_FOUND:
            return Refusal(404, NOT_STORED)
        self._log(error)
        return Refusal(503, UNAVAILABLE)

    async def _user_of(self, scope: Scope) -> str:
        user = await resolved(self._options.user(scope))
        if user is None or user == "":
            raise Refusal(401, "Sign in to chat.")
        # The texts of different objects may be equal, and their users would then share their chats.
        if not isinstance(user, str):
            raise TypeError(f"user() must return a string, not {type(user).__name__}")
        return user

    async def _post(self, exchange: Exchange, chats: Chats, user: str, arrived_at_ms: int) -> Answer | None:
        body = await exchange.read_json(self._options.max_body_bytes)
        try:
            post = parse_post(user, body, uuid.uuid4().hex, has_parts=self._options.parts)
            if isinstance(post, NewTurn):
                return await chats.start(post, arrived_at_ms)
            return await chats.continue_answer(post, arrived_at_ms)
        except RecursionError as error:
            # Python can parse a few more levels than it can write at this point.
            self._log(error)
            raise Refusal(400, "The conversation is nested too deeply.") from None

    async def _resume_or_stop(self, exchange: Exchange, chats: Chats, user: str, arrived_at_ms: int) -> Answer | None:
        scope = exchange.scope
        if scope["method"] not in ("GET", "DELETE") or not (path := STREAM_PATH.search(scope["path"])):
            raise Refusal(404, "Use POST for a message, and GET or DELETE for <chat id>/stream.")
        conversation = conversation_of(user, path[1])
        if scope["method"] == "DELETE":
            await chats.stop(Owner(user, conversation), arrived_at_ms)
            return None
        query = parse_qs(scope.get("query_string", b"").decode(errors="replace"), keep_blank_values=True)
        return await chats.resume(conversation, query["after"][0] if "after" in query else None)

    async def _relay(self, chats: Chats, answer: Answer, write: Write) -> None:
        try:
            await relay(chats.tasks, answer.reading, answer.reply, write)
        except Disconnected:
            raise
        except Exception as error:  # noqa: BLE001 - the response has begun, so the page gets an error chunk.
            if not (isinstance(error, HubError) and error.code == StatusCode.NOT_FOUND):
                self._log(error)
                await write([{"type": "error", "errorText": UNAVAILABLE}])
            elif not answer.reading.has_ended:
                await write([{"type": "error", "errorText": NOT_STORED}])

    def _log(self, error: Exception) -> None:
        log.error("a chat request for %s has failed", self._options.mailbox, exc_info=error)
