"""What the Python agents of ../site.ts share."""

import functools
import os

from agenthub import App


async def look_up(run: str) -> str:
    """Finds a fact."""
    print(f"looked up {run};")
    return "found"


def app_of(create_agent):
    """`create_agent` returns an async function from a prompt to the answer."""
    app, cached = App(grace_s=float(os.environ["GRACE_S"])), functools.cache(create_agent)

    async def handle(task):
        order = task.json()
        print(f"delivered {task.id};")
        return await cached(order["key"], order["retries"], order["stallS"])(task.id)

    app.handler(os.environ["MAILBOX"], concurrency=10)(handle)
    app.handler(os.environ["MAILBOX"] + "-retry", concurrency=10, step_retry=2)(handle)
    return app
