"""Runs handlers for the tests of replays."""

import asyncio
from collections import Counter

from waiting import TIMEOUT_S

HOUR_S = 3600


class Effects(Counter):
    """Counts the calls of the functions of steps."""

    def does(self, name, value=None, *, failures=0):
        def function():
            self[name] += 1
            if self[name] <= failures:
                raise ConnectionError(f"{name} is down")
            return value

        return function


async def run_task(hub, mailbox, handler, *, answers=(), inputs=(), early=(), workers=None, options=None, **fields):
    """Streams one task. `answers` go to its questions, `inputs` to its receives, and `early` inputs precede its start."""
    answers, inputs = list(answers), list(inputs)
    async with asyncio.timeout(3 * TIMEOUT_S):
        stream = hub.stream(mailbox, backoff_ms=1, **fields)
        while early and not await hub.get_task(mailbox, stream.id):
            pass
        for name, value in early:
            await hub.answer(mailbox, stream.id, value, name=name)
        for suffix, worker in (workers or {}).items():
            hub.work(f"{mailbox}-{suffix}", worker, 100)
        hub.work(mailbox, handler, **(options or {}))
        stream.seen = []
        async for event in stream:
            stream.seen.append(event)
            if event.kind == "question" and not event.input_name and answers:
                await hub.answer(mailbox, stream.id, answers.pop(0), question=event.number)
            while event.kind == "question" and event.input_name and inputs:
                name, value = inputs.pop(0)
                await hub.answer(mailbox, stream.id, value, name=name)
        found = await hub.get_task(mailbox, stream.id, include_history=True)
        stream.warnings = [each.kind for each in found.replay_warnings]
        return stream


def value_of(stream, *warnings):
    """The result of a task that has succeeded with exactly these warnings."""
    result = stream.result
    assert result.outcome == "succeeded"
    assert result.error == ""
    assert stream.warnings == list(warnings)
    return result.text() if result.content_type == "text/plain" else result.json()


def mistake_of(stream):
    """The error of a task that has failed in its first attempt."""
    assert (stream.result.outcome, stream.result.attempts) == ("failed", 1)
    return stream.result.error


async def race(*awaitables, cancel=True):
    tasks = [asyncio.ensure_future(each) for each in awaitables]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending if cancel else ():
        task.cancel()
    return done.pop().result()


async def forever():
    await asyncio.Event().wait()
