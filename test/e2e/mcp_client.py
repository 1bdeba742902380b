"""Calls the tools of /mcp with the official client, and prints the answers as JSON.

Usage: mcp_client.py MODE TOKEN PORT...
"""

import asyncio
import itertools
import json
import sys

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client


async def main(mode, token, *ports):
    next_ports = itertools.cycle(ports)

    async def send_to_next_broker(request):
        request.url = request.url.copy_with(port=int(next(next_ports)))

    http = httpx2.AsyncClient(
        headers={"authorization": f"Bearer {token}"},
        event_hooks={"request": [send_to_next_broker]},
        trust_env=False,
        timeout=60,
    )
    transport = streamable_http_client(f"http://127.0.0.1:{ports[0]}/mcp?wait=2s", http_client=http)
    async with http, Client(transport, mode=mode) as client:

        async def call(name, **arguments):
            return (await client.call_tool(name, arguments)).content[0].text

        tools = (await client.list_tools()).tools
        pending = await call("ask_agent", agent="nobody", task="wait")
        task_id = pending.split()[1]
        answers = {
            "schemas": {tool.name: tool.input_schema for tool in tools},
            "sums": [await call("type_add", a=1, b=b) for b in range(3)],
            "invalid": await call("type_add", a=1),
            "cancel": await call("cancel_task", task_id=task_id),
            "cancelled": await call("get_result", task_id=task_id),
        }
    print(json.dumps(answers))


asyncio.run(main(*sys.argv[1:]))
