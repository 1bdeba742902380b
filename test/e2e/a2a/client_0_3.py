"""Calls an agent with a2a-sdk 0.3, and translates from and to the JSON of A2A 1.0. Usage: client_0_3.py URL TOKEN BINDING"""

import asyncio
import sys

import httpx
from a2a import types
from a2a.client import A2ACardResolver, ClientConfig, ClientFactory
from calls import serve


async def main(url, token, binding):
    http = httpx.AsyncClient(headers={"authorization": f"Bearer {token}"}, timeout=None)
    card = await A2ACardResolver(http, url).get_agent_card()

    def client(**config):
        return ClientFactory(ClientConfig(httpx_client=http, supported_transports=[binding], **config)).create(card)

    async def call(operation, request):
        match operation:
            case "card":
                yield translated(card)
            case "send":
                polling = request.get("configuration", {}).get("returnImmediately", False)
                async for task, _ in client(streaming=False, polling=polling).send_message(message_of(request)):
                    yield translated(task)
            case "stream":
                async for event in client().send_message(message_of(request)):
                    yield stream_response(*event)
            case "subscribe":
                async for event in client().resubscribe(types.TaskIdParams(**request)):
                    yield stream_response(*event)
            case "get":
                yield translated(await client().get_task(types.TaskQueryParams(**request)))
            case "cancel":
                yield translated(await client().cancel_task(types.TaskIdParams(**request)))

    await serve(call)


def message_of(request):
    message = request["message"]
    parts = [{"file": {"bytes": p["raw"]}} if "raw" in p else p for p in message["parts"]]
    return types.Message.model_validate({**message, "role": "user", "parts": parts})


def stream_response(task, update):
    event = update or task
    key = {"task": "task", "status-update": "statusUpdate", "artifact-update": "artifactUpdate"}[event.kind]
    return {key: translated(event)}


def translated(model):
    return renamed(model.model_dump(mode="json", exclude_none=True))


def renamed(value):
    match value:
        case list():
            return [renamed(item) for item in value]
        case {"kind": "file", "file": file}:
            return {"raw": file["bytes"]}
        case {"state": state, **others}:
            return {"state": "TASK_STATE_" + state.upper().replace("-", "_"), **renamed(others)}
        case dict():
            return {key: renamed(item) for key, item in value.items()}
    return value


asyncio.run(main(*sys.argv[1:]))
