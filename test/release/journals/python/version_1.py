"""version_1.py before|after: handlers with only the API of release 0.3.0. Each result says which worker has run a step."""

import asyncio
import sys

from pydantic import BaseModel, field_validator

from agenthub import AnswerTimeout, Hub, RetryLater, StepError

when = sys.argv[1]


def waits(task, job):
    job.emit("Hello. ")
    job.sleep(0.001)
    results = [job.step("a", lambda: job.emit("Step. ") and when), job.receive("early")]
    try:
        job.ask("now?", answer=object, timeout_s=0.001)
    except AnswerTimeout:
        results.append(job.step("fallback", lambda: when))
    job.emit("Asking. ")
    results.append(job.ask("go on?", answer=object))
    job.emit("Thanks. ")
    job.sleep(0.001)
    results += job.receive("early"), job.step("b", lambda: when)
    job.emit("Bye.")
    return results


def errors(task, job):
    def fail():
        raise ValueError(when)

    try:
        job.step("fail", fail)
    except StepError as error:
        message = error.message
    fallback = job.step("fallback", lambda: when)
    job.ask("go on?", answer=object)
    calls = []

    def flaky():
        calls.append(when)
        return fail() if len(calls) == 1 else calls

    return [message, fallback, job.step("flaky", flaky)]


async def branches(task, job):
    """Ann's `find` is recorded last. But a replay passes it first, so her `charge` has the first id."""
    is_charged, has_found_bob = asyncio.Event(), asyncio.Event()
    is_first_run = when == "before" and job.state is None

    async def newcomer():
        if when == "after":
            await job.step("new", is_charged.wait)

    async def charge(customer):
        await job.step("find", has_found_bob.wait if customer == "ann" else bool, key=customer)
        has_found_bob.set()
        return None if is_first_run else await job.step("charge", lambda: f"{customer} {when}")

    async def both():
        charges = await asyncio.gather(charge("ann"), charge("bob"))
        is_charged.set()
        return charges

    _, charges = await asyncio.gather(newcomer(), both())
    if is_first_run:
        await job.save("found")
        raise RetryLater(0.001)
    await job.ask("go on?", answer=object)
    await job.sleep(0.001)
    return charges


class Approval(BaseModel):
    by: str

    @field_validator("by")
    @classmethod
    def is_known(cls, by):
        if by != "ann":
            raise ValueError("unknown")
        return by


def refused(task, job):
    return [job.step("a", lambda: when), job.ask("go on?", answer=Approval).by]


def suspends(task, job):
    first = job.step("a", lambda: when)
    if not job.inputs:
        job.suspend("go on?")
    return [first, job.inputs[0].json()]


async def parent(task, job):
    async def on_question(question):
        return [await job.step("a", lambda: when), await job.ask("go on?", answer=object)]

    return (await job.request("child", on_question=on_question)).json()


def child(task, job):
    return job.ask("which?", answer=object)


async def main():
    async with Hub() as hub:
        for handler in waits, errors, branches, refused, suspends, parent, child:
            hub.work(handler.__name__, handler)
        await hub.wait_closed()


asyncio.run(main())
