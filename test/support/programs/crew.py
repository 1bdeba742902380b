"""Python agents that request and process tasks, for test/integration/sdks/python.test.ts."""

import asyncio
import itertools
import json
import sys
from dataclasses import dataclass

from agenthub import Hub, PermanentError, RetryLater, TaskFailedError


class Array:
    """Like the arrays of NumPy."""

    def tolist(self):
        return [0.5, 1]


class Model:
    """Like the models of Pydantic."""

    def model_dump(self, mode):
        return {"dumped": mode}


@dataclass
class Data:
    model: Model
    vector: Array


class Mute(Exception):
    def __str__(self):
        raise ValueError("no words")


def fail(error):
    raise error


async def ponder(task, job):
    try:
        job.progress(1)
        await asyncio.sleep(float(task.payload))
        return f"pondered as {task.type}"
    except asyncio.CancelledError:
        print("cancelled", flush=True)
        raise


calls = itertools.count()


def tool(task, job):
    order = task.text()
    job.progress(100 / 3, f"attempt {job.attempt}", {"so far": order})
    if order == "wait":
        job.aborted.wait()
        print("aborted", flush=True)
        return None
    if order == "busy" and next(calls) < 3:
        raise RetryLater(0.01)
    return {
        "busy": lambda: "free",
        "array": lambda: {"vector": Array()},
        "data": lambda: Data(Model(), Array()),
        "set": lambda: {1, 2},
        "nan": lambda: float("nan"),
        "mute": lambda: fail(Mute()),
        "never": lambda: fail(PermanentError("no such tool")),
        "not JSON": task.json,
        "model without JSON": lambda: json.loads("Here is your JSON:"),
    }[order]()


async def main():
    async with Hub(sys.argv[1], "tool") as worker, Hub(sys.argv[1], "planner") as hub:
        worker.work("tool", tool)
        worker.work("type:ponder", lambda task, job: ponder(task, job), agent="thinker")
        await ask(hub)


async def ask(hub):
    def request(order, to="tool", **fields):
        return hub.request(to, order, max_attempts=2, backoff_s=0.001, **fields)

    for order in "busy", "array", "data", "set", "nan", "mute", "never", "not JSON", "model without JSON":
        try:
            result = await request(order)
            print(order, result.attempts, result.executor, result.content_type, result.text(), flush=True)
        except TaskFailedError as error:
            print(order, error.result.attempts, str(error).split(":")[0], flush=True)
    try:
        await request("nothing", to="")
    except RuntimeError:
        print("refused", flush=True)
    try:
        request("who is there?", to="*")
    except ValueError as error:
        print(error, flush=True)

    # The test has published the same task, and is gone.
    print((await request("array", id="order-17")).task_id, flush=True)

    waiting = request("wait")
    while not waiting.progress.percent:
        await asyncio.sleep(0.01)
    print(waiting.progress.percent, waiting.progress.message, waiting.progress.text(), flush=True)
    waiting.cancel()
    pondered = await request("0.01", to="type:ponder")
    print(pondered.executor, pondered.text(), flush=True)
    endless = request("60", to="type:ponder")
    while not endless.progress.percent:
        await asyncio.sleep(0.01)
    try:
        await asyncio.wait_for(endless, timeout=0.01)
    except TimeoutError:
        print("timeout", flush=True)


asyncio.run(main())
