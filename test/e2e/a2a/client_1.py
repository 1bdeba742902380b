"""Calls an agent with a2a-sdk 1.x. Usage: client_1.py URL TOKEN BINDING"""

import asyncio
import sys

import grpc
import httpx
from a2a import types
from a2a.client import A2ACardResolver, ClientCallContext, ClientConfig, create_client
from calls import serve
from google.protobuf.json_format import MessageToDict, ParseDict


async def main(url, token, binding):
    headers = {"authorization": f"Bearer {token}"}
    http = httpx.AsyncClient(headers=headers, timeout=None)
    card = await A2ACardResolver(http, url).get_agent_card()
    config = {
        "httpx_client": http,
        "grpc_channel_factory": grpc.aio.insecure_channel,
        "supported_protocol_bindings": [binding],
    }
    unary = await create_client(card, ClientConfig(streaming=False, **config))
    streaming = await create_client(card, ClientConfig(**config))
    context = ClientCallContext(service_parameters=headers)

    async def call(operation, request):
        match operation:
            case "card":
                yield MessageToDict(card)
            case "send":
                async for event in unary.send_message(ParseDict(request, types.SendMessageRequest()), context=context):
                    yield MessageToDict(event.task)
            case "stream":
                async for event in streaming.send_message(
                    ParseDict(request, types.SendMessageRequest()), context=context
                ):
                    yield MessageToDict(event)
            case "subscribe":
                async for event in streaming.subscribe(types.SubscribeToTaskRequest(**request), context=context):
                    yield MessageToDict(event)
            case "get":
                yield MessageToDict(await unary.get_task(types.GetTaskRequest(**request), context=context))
            case "list":
                yield MessageToDict(
                    await unary.list_tasks(ParseDict(request, types.ListTasksRequest()), context=context)
                )
            case "cancel":
                yield MessageToDict(await unary.cancel_task(types.CancelTaskRequest(**request), context=context))

    await serve(call)


asyncio.run(main(*sys.argv[1:]))
