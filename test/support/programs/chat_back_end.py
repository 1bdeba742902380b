"""The back end for test/conformance/chat/behaviour.ts. Each request gets a new route."""

from fastapi import FastAPI, Request

from agenthub import App
from agenthub.chat import ChatRoute

app = App()
api = FastAPI(lifespan=app.lifespan)


async def conversation(turn):
    return {"user": turn.user, "messages": turn.messages}


CUSTOM = {"payload": conversation, "fields": {"budget": 7}, "error_text": lambda result: result.error}


async def chat(scope, receive, send):
    headers = Request(scope).headers
    options = CUSTOM if "x-custom" in headers else {}
    route = ChatRoute(app, headers["x-mailbox"], user=lambda scope: Request(scope).headers["x-user"], **options)
    await route(scope, receive, send)


api.mount("/api/chat", chat)
