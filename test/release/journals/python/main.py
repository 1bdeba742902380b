"""main.py asyncio|threads SHOP MAILBOX...: handles the orders of ../order.ts, with only the API of release 0.3.0."""

import asyncio
import json
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from urllib.error import HTTPError
from urllib.request import urlopen

from agenthub import Hub, PermanentError, StepError

style, shop, *mailboxes = sys.argv[1:]


def call_shop(order, call, key):
    try:
        with urlopen(shop, json.dumps({"order": order, "call": call, "key": key}).encode()) as response:
            return response.read().decode()
    except HTTPError as error:
        if error.code == 403:
            raise PermanentError("refused") from error
        raise


async def with_asyncio(task, job):
    order = task.text()
    if task.type == "invoice":
        return await asyncio.to_thread(call_shop, order, "invoice", task.id)

    async def call(name, argument):
        return await job.step(name, lambda: asyncio.to_thread(call_shop, order, f"{name} {argument}", job.step_key))

    async def charge(customer):
        await call("find", customer)
        if job.attempt == 1:
            raise ConnectionError("try again")
        return await call("charge", customer)

    async def pack():
        await job.emit("Packing. ")
        try:
            return await call("print", "label")
        except StepError:
            return await call("write", "label")

    async def file():
        return await call("file", (await job.request(order, order, type="invoice")).text())

    await job.emit("Hello. ")
    charges = await asyncio.gather(charge("ann"), charge("bob"))
    quotes = [asyncio.create_task(call("quote", vendor)) for vendor in ("slow", "fast")]
    done, _ = await asyncio.wait(quotes, return_when=asyncio.FIRST_COMPLETED)
    quote = next(one for one in quotes if one in done).result()
    await job.sleep(0.001)
    await call("accept", quote)
    papers = await asyncio.gather(job.step("pack", pack, key="box"), file())
    *answers, _ = await asyncio.gather(
        job.ask("wrap?", answer=object), job.ask("insure?", answer=object), job.receive("address"), job.sleep(0.001)
    )
    await job.emit("Thanks. ")
    payment = await call("pay", quote)
    await call("ship", "box")
    await job.emit("Bye.")
    return [*charges, *papers, *answers, payment]


def together(*branches):
    with ThreadPoolExecutor(len(branches)) as pool:
        return [future.result() for future in [pool.submit(branch) for branch in branches]]


def with_threads(task, job):
    order = task.text()
    if task.type == "invoice":
        return call_shop(order, "invoice", task.id)

    def call(name, argument):
        return job.step(name, lambda: call_shop(order, f"{name} {argument}", job.step_key), key=argument)

    def charge(customer):
        call("find", customer)
        if job.attempt == 1:
            raise ConnectionError("try again")
        return call("charge", customer)

    def pack():
        job.emit("Packing. ")
        try:
            return call("print", "label")
        except StepError:
            return call("write", "label")

    def file():
        return call("file", job.request(order, order, type="invoice").result().text())

    job.emit("Hello. ")
    charges = together(partial(charge, "ann"), partial(charge, "bob"))
    quote, _ = together(partial(call, "quote", "slow"), partial(call, "quote", "fast"))
    job.sleep(0.001)
    call("accept", quote)
    papers = together(partial(job.step, "pack", pack, key="box"), file)
    questions = partial(job.ask, "wrap?", answer=object), partial(job.ask, "insure?", answer=object)
    *answers, _ = together(*questions, partial(job.receive, "address"), partial(job.sleep, 0.001))
    job.emit("Thanks. ")
    payment = call("pay", quote)
    call("ship", "box")
    job.emit("Bye.")
    return [*charges, *papers, *answers, payment]


async def main():
    # The shop holds calls, and each of them blocks a thread.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(2 * len(mailboxes)))
    async with Hub() as hub:
        for mailbox in mailboxes:
            hub.work(mailbox, with_asyncio if style == "asyncio" else with_threads)
        await hub.wait_closed()


asyncio.run(main())
