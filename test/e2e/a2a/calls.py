"""The protocol between test/support/a2a/clients.ts and the clients in this folder: one JSON object per line."""

import asyncio
import json
import sys


async def serve(call):
    """Runs `call` for each line of the input, concurrently, and prints each value that it yields, and then its end."""

    async def run(id, operation, request):
        def report(**fields):
            print(json.dumps({"id": id, **fields}), flush=True)

        try:
            async for value in call(operation, request):
                report(value=value)
            report()
        except Exception as error:  # noqa: BLE001
            report(error=repr(error))

    async with asyncio.TaskGroup() as calls:
        while line := await asyncio.to_thread(sys.stdin.readline):
            calls.create_task(run(**json.loads(line)))
