"""Reads the body of an ASGI request, and writes its response."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Coroutine, MutableMapping
from typing import Any

from agenthub.chat._json import parse, stringify
from agenthub.chat._parts.message import Chunk
from agenthub.chat._request import Refusal

Scope = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[MutableMapping[str, Any]]]
Send = Callable[[MutableMapping[str, Any]], Awaitable[None]]
Write = Callable[[list[Chunk]], Awaitable[None]]

# Proxies close a response that is silent for longer, as while a task waits for a worker.
KEEP_ALIVE_S = 15
KEEP_ALIVE = b":\n\n"
JSON_TYPE = re.compile(rb"application/json\s*(;|$)", re.IGNORECASE)

NO_STORE = (b"cache-control", b"no-store")
STREAM_HEADERS = (
    (b"content-type", b"text/event-stream"),
    (b"cache-control", b"no-store, no-transform"),
    (b"x-accel-buffering", b"no"),
    (b"x-vercel-ai-ui-message-stream", b"v1"),
)


class Disconnected(Exception):
    """The browser has left."""


class Exchange:
    """One HTTP request and its response. The methods raise Disconnected."""

    def __init__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self.scope = scope
        self._receive = receive
        self._send = send

    async def read_json(self, max_bytes: int) -> object:
        """Reads a JSON body. Raises Refusal."""
        # A page of another origin can't send this type without the server's consent.
        if not JSON_TYPE.match(dict(self.scope["headers"]).get(b"content-type", b"")):
            raise Refusal(415, "The content type must be application/json.")
        body, has_more = bytearray(), True
        while has_more:
            if (message := await self._receive())["type"] == "http.disconnect":
                raise Disconnected
            body += message.get("body", b"")
            has_more = message.get("more_body", False)
            if len(body) > max_bytes:
                raise Refusal(413, f"The conversation is too long: the limit is {max_bytes} bytes.")
        try:
            return parse(body.decode("utf-8-sig"))
        except (RecursionError, ValueError):
            raise Refusal(400, "The body is not valid JSON.") from None

    async def send_empty(self) -> None:
        """Responds without a body."""
        await self._send_head(204, NO_STORE)
        await self._send_body(b"", has_more=False)

    async def refuse(self, refusal: Refusal) -> None:
        """Responds in plain text, which `useChat` uses as the message of its error."""
        await self._send_head(refusal.status, (b"content-type", b"text/plain; charset=utf-8"), NO_STORE)
        await self._send_body(str(refusal).encode(), has_more=False)

    async def stream(self, produce: Callable[[Write], Coroutine[Any, Any, None]]) -> None:
        """Streams the chunks that `produce` writes. It is cancelled when the browser leaves."""
        await self._send_head(200, *STREAM_HEADERS)
        producing, leaving = asyncio.create_task(produce(self._write)), asyncio.create_task(self._until_disconnect())
        try:
            while not (producing.done() or leaving.done()):
                await self._send_body(KEEP_ALIVE)
                await asyncio.wait((producing, leaving), timeout=KEEP_ALIVE_S, return_when=asyncio.FIRST_COMPLETED)
            if producing.done():
                producing.result()
                await self._send_body(b"data: [DONE]\n\n", has_more=False)
        finally:
            producing.cancel()
            leaving.cancel()
            await asyncio.gather(producing, leaving, return_exceptions=True)

    async def _until_disconnect(self) -> None:
        while (await self._receive())["type"] != "http.disconnect":
            pass

    async def _write(self, chunks: list[Chunk]) -> None:
        if chunks:
            await self._send_body(b"".join(map(server_sent_event, chunks)))

    async def _send_head(self, status: int, *headers: tuple[bytes, bytes]) -> None:
        await self._send_message({"type": "http.response.start", "status": status, "headers": list(headers)})

    async def _send_body(self, body: bytes, *, has_more: bool = True) -> None:
        await self._send_message({"type": "http.response.body", "body": body, "more_body": has_more})

    async def _send_message(self, message: MutableMapping[str, Any]) -> None:
        try:
            await self._send(message)
        except OSError as error:
            raise Disconnected from error


def server_sent_event(chunk: Chunk) -> bytes:
    """A chunk as a server-sent event."""
    return b"data: " + stringify(chunk) + b"\n\n"
