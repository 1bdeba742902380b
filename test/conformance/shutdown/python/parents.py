"""The handler of ../parents.ts, for threads and for asyncio."""

import asyncio
import concurrent.futures
from pathlib import Path

from agenthub import TaskFailedError, Upload

KEYS = range(150)


def note(task, text):
    with Path(f"{task.text()}.{task.id}").open("a") as notes:
        notes.write(f"{text} ")


def part(task, job, key):
    on_progress = print if task.id == "progress" else None
    name = "" if task.id == "keyless" else str(key)
    return job.request("parts", f"{task.id}/{key}", key=name, on_progress=on_progress)


def results_in_threads(task, job):
    def caught(request):
        return "-" if request.exception() else request.result().text()

    match task.id:
        case "all":
            requests = [part(task, job, key) for key in KEYS]
            concurrent.futures.wait(requests)
            return ",".join(map(caught, requests))
        case "pool":
            with concurrent.futures.ThreadPoolExecutor(8) as pool:
                return ",".join(pool.map(job.bind(lambda key: caught(part(task, job, key))), KEYS))
        case "race":
            requests = [part(task, job, 0), part(task, job, 1)]
            return next(concurrent.futures.as_completed(requests)).result().text()
        case "in-step":
            return job.step("delegate", lambda: part(task, job, 0).result().text())
        case "saved":
            job.save("state")
        case "cost":
            job.report_cost(1)
        case "upload":
            job.publish("parts", Upload(f"{task.text()}.file"), key="sent").result()
            job.request("parts", Upload(f"{task.text()}.file"), key="file").result()
    return part(task, job, 0).result(3600 if task.id == "timeout" else None).text()


def parent_in_threads(task, job):
    note(task, "run")
    if not task.id.startswith("plain"):
        job.step("list", lambda: note(task, "list"))
    job.emit("begin ")
    text = results_in_threads(task, job)
    job.emit("end")
    return text


async def results_on_loop(task, job):
    lanes = asyncio.Semaphore(8 if task.id == "pool" else len(KEYS))

    async def limited(key):
        async with lanes:
            return await part(task, job, key)

    async def text_of(key):
        return (await part(task, job, key)).text()

    match task.id:
        case "all" | "pool":
            outcomes = await asyncio.gather(*map(limited, KEYS), return_exceptions=True)
            return ",".join("-" if isinstance(each, TaskFailedError) else each.text() for each in outcomes)
        case "race":
            racers = [asyncio.create_task(text_of(key)) for key in (0, 1)]
            done, _ = await asyncio.wait(racers, return_when=asyncio.FIRST_COMPLETED)
            return done.pop().result()
        case "in-step":
            return await job.step("delegate", lambda: text_of(0))
        case "saved":
            await job.save("state")
        case "cost":
            job.report_cost(1)
        case "upload":
            await job.publish("parts", Upload(f"{task.text()}.file"), key="sent")
            await job.request("parts", Upload(f"{task.text()}.file"), key="file")
    async with asyncio.timeout(3600 if task.id == "timeout" else None):
        return await text_of(0)


async def parent_on_loop(task, job):
    note(task, "run")
    if not task.id.startswith("plain"):
        await job.step("list", lambda: note(task, "list"))
    await job.emit("begin ")
    text = await results_on_loop(task, job)
    await job.emit("end")
    return text
