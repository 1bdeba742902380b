"""The handlers of test_mistakes.py. A task names a call of the job, and what the handler does with it."""

import asyncio
import concurrent.futures
import contextlib
import inspect
import os
import threading

from waiting import until

from agenthub import App, PermanentError

MAILBOX = os.environ.get("MAILBOX", "type:unused")
CHILD, NOBODY = f"{MAILBOX}-child", f"{MAILBOX}-nobody"
HOUR_S = 3600
# The event loop has only weak references to its tasks.
keep = [].append


def fail():
    raise PermanentError("out of paper")


# By method: a call that ends soon, one that stays pending, and one that fails; None where there is no such call.
CALLS = {
    "step": (lambda job: job.step("mail", lambda: 1), None, lambda job: job.step("mail", fail)),
    "ask": (
        lambda job: job.ask("Pay?", answer=object, timeout_s=0.01),
        lambda job: job.ask("Pay?", answer=object),
        None,
    ),
    "receive": (lambda job: job.receive("card", timeout_s=0.01), lambda job: job.receive("card"), None),
    "take_inputs": (lambda job: job.take_inputs("card"), None, None),
    "sleep": (lambda job: job.sleep(0.01), lambda job: job.sleep(HOUR_S), None),
    "request": (
        lambda job: job.request(CHILD, "ok"),
        lambda job: job.request(NOBODY),
        lambda job: job.request(CHILD, "fail"),
    ),
    "publish": (
        lambda job: job.publish(CHILD, "ok", detached=True),
        lambda job: job.publish(NOBODY),
        lambda job: job.publish(NOBODY, budget=1),
    ),
    "cleanup": (lambda job: job.cleanup(CHILD, "ok"), None, lambda job: job.cleanup("reply:nobody")),
    "emit": (lambda job: job.emit("text"), None, None),
    "save": (lambda job: job.save("state"), None, None),
    "suspend": (lambda job: job.suspend("Pay?"), None, None),
    "report_cost": (lambda job: job.report_cost(1), None, None),
    "progress": (lambda job: job.progress(1), None, None),
    "extend": (lambda job: job.extend(1), None, None),
    "bind": (lambda job: job.bind(print), None, None),
}


async def outcome(value):
    """Catches the error, like a handler that has a fallback."""
    with contextlib.suppress(Exception):
        return await value if inspect.isawaitable(value) else value


def blocking_outcome(call):
    with contextlib.suppress(Exception):
        value = call()
        return value.result() if isinstance(value, concurrent.futures.Future) else value


async def until_ended(future):
    """Waits without taking an interest in the future."""
    done = asyncio.Task.done if isinstance(future, asyncio.Task) else concurrent.futures.Future.done
    while not done(future):
        await asyncio.sleep(0.01)


def call_late(job, call):
    until(lambda: job._lease not in job._session.held)
    try:
        call(job)
        print(f"late {job.task.id}: accepted")
    except BaseException as error:  # noqa: BLE001
        print(f"late {job.task.id}: {error}")


async def on_loop(task, job):
    method, use = task.json()
    brief, pending, failing = CALLS[method]
    # An earlier suspension makes the rest a replay.
    await job.sleep(0.001, key="first")
    match use:
        case "awaited":
            await outcome(brief(job))
        case "awaited later":
            started = asyncio.ensure_future(brief(job))
            await job.step("other", lambda: 1)
            await outcome(started)
        case "gathered":
            await asyncio.gather(brief(job), job.step("other", lambda: 1), return_exceptions=True)
        case "failure caught":
            await outcome(failing(job))
        case "loses a race":
            loser = asyncio.ensure_future(pending(job))
            await asyncio.wait(
                [loser, asyncio.create_task(job.step("other", lambda: 1))], return_when="FIRST_COMPLETED"
            )
        case "cancelled":
            started = asyncio.ensure_future(pending(job))
            await job.step("other", lambda: 1)
            started.cancel()
        case "not awaited":
            brief(job)
        case "in a comprehension":
            _ = [brief(job) for _ in range(2)]
        case "task forgotten at once":
            keep(asyncio.create_task(brief(job)))
        case "task forgotten":
            keep(asyncio.ensure_future(pending(job)))
            await job.step("other", lambda: 1)
        case "task forgotten in a step":

            async def body():
                keep(asyncio.create_task(pending(job)))
                await job.step("inner", lambda: 1)

            await job.step("outer", body)
        case "coroutine forgotten":

            async def helper():
                await brief(job)

            keep(asyncio.create_task(helper()))
        case "fails unobserved":
            started = failing(job)
            keep(started := asyncio.create_task(started) if asyncio.iscoroutine(started) else started)
            await until_ended(started)
        case "left unfinished":
            await pending(job)
        case "after the return":

            async def late():
                await asyncio.to_thread(until, lambda: job._lease not in job._session.held)
                try:
                    if inspect.isawaitable(value := brief(job)):
                        await value
                    print(f"late {job.task.id}: accepted")
                except BaseException as error:  # noqa: BLE001
                    print(f"late {job.task.id}: {error}")

            keep(asyncio.create_task(late()))
        case _:
            raise PermanentError(f"unknown use {use}")


def in_thread(task, job):
    method, use = task.json()
    brief, pending, failing = CALLS[method]
    job.sleep(0.001, key="first")
    match use:
        case "awaited":
            blocking_outcome(lambda: brief(job))
        case "awaited later":
            started = brief(job)
            job.step("other", lambda: 1)
            started.result()
        case "gathered":
            concurrent.futures.wait([brief(job), job.request(CHILD, "other")])
        case "failure caught":
            blocking_outcome(lambda: failing(job))
        case "loses a race":
            loser, winner = pending(job), job.request(CHILD, "other")
            until(winner.done)
            concurrent.futures.wait([loser, winner], return_when="FIRST_COMPLETED")
        case "cancelled":
            pending(job).cancel()
        case "not awaited":
            brief(job)
        case "in a comprehension":
            _ = [brief(job) for _ in range(2)]
        case "fails unobserved":
            until(failing(job).done)
        case "left unfinished":
            pending(job).result()
        case "after the return":
            threading.Thread(target=job.bind(call_late), args=[job, brief]).start()
        case _:
            raise PermanentError(f"unknown use {use}")


def child(task, job):
    return fail() if task.text() == "fail" else "done"


app = App()
app.handler(f"{MAILBOX}-async", concurrency=100)(on_loop)
app.handler(f"{MAILBOX}-thread", concurrency=100)(in_thread)
app.handler(CHILD)(child)
