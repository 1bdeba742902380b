"""The back end for the behaviours in test/conformance/chat. Each request gets a new route."""

import json

from fastapi import FastAPI, Request

from agenthub import App
from agenthub.chat import ChatRoute

app = App()
api = FastAPI(lifespan=app.lifespan)


async def conversation(turn):
    return {"user": turn.user, "messages": turn.messages}


CUSTOM = {"payload": conversation, "fields": {"budget": 7}, "error_text": lambda result: result.error}


def fields_per_user(turn):
    return {"fairness_key": turn.user, "budget": turn.body.get("budget")}


def options_in(headers):
    async def look_up(turn):
        await app.hub.request(f"{headers['x-mailbox']}-look-up")
        return turn.text

    given = json.loads(headers.get("x-options", "{}"))
    options = {"if_busy" if name == "ifBusy" else name: value for name, value in given.items()}
    if options.pop("perUser", False):
        options["fields"] = fields_per_user
    if options.pop("lookUp", False):
        options["payload"] = look_up
    return options


async def chat(scope, receive, send):
    headers = Request(scope).headers
    options = CUSTOM if "x-custom" in headers else options_in(headers)
    route = ChatRoute(app, headers["x-mailbox"], user=lambda scope: Request(scope).headers["x-user"], **options)
    await route(scope, receive, send)


api.mount("/api/chat", chat)
