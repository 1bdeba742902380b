"""The SDK with its defaults. One process requests the tasks and works on them, as with DBOS."""

import functools
import os
import time

import uvloop
from meter import RESULT, Meter, Options, keep_running

from agenthub import Hub

MAILBOX = "agent"


def with_hub(load):
    """Runs an async load with a connected hub."""

    async def main(options: Options):
        async with Hub(f"127.0.0.1:{options['port']}", connect_timeout_s=10) as hub:
            return await load(hub, options)

    return functools.wraps(load)(lambda options: uvloop.run(main(options)))


def answer():
    return RESULT


async def answer_async():
    return RESULT


@with_hub
async def loop(hub: Hub, options: Options):
    def agent(task, job):
        for _ in meter.timed(options["steps"]):
            job.step("answer", answer)

    async def agent_async(task, job):
        for _ in meter.timed(options["steps"]):
            await job.step("answer", answer_async)

    meter = Meter(options)
    hub.work(MAILBOX, agent if options["threads"] else agent_async, concurrency=options["tasks"])
    await keep_running(options, meter, lambda: hub.request(MAILBOX))
    return meter.figures()


@with_hub
async def plain(hub: Hub, options: Options):
    """Uses only what release 0.2.0 has."""

    async def agent(task, job):
        return RESULT

    async def request():
        for _ in meter.timed(1):
            await hub.request(MAILBOX)

    meter = Meter(options)
    hub.work(MAILBOX, agent, concurrency=options["tasks"])
    await keep_running(options, meter, request)
    return meter.figures()


@with_hub
async def resume(hub: Hub, options: Options):
    steps, answers = options["steps"], options["answers"]
    runs, answered_at, passed_at = [], [], {}

    async def agent(task, job):
        runs.append(job.attempt)
        for _ in range(steps):
            await job.step("answer", answer_async)
        for number in range(answers):
            await job.ask(f"Go on with part {number}?", answer=object)
            passed_at.setdefault(number, time.perf_counter())

    mailbox = f"{MAILBOX}-{os.urandom(4).hex()}"
    hub.work(mailbox, agent)
    stream = hub.stream(mailbox)
    # Not `on_question`, which may answer a handler that still runs.
    async for event in stream:
        if event.kind == "question":
            answered_at.append(time.perf_counter())
            await hub.answer(mailbox, stream.id, "yes", question=event.number)
    if len(runs) != answers + 1:
        raise RuntimeError(f"the handler has run {len(runs)} times for {answers} answers")
    return [(passed_at[number] - at) * 1000 for number, at in enumerate(answered_at)]
