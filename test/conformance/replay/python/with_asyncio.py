"""A worker that interprets programs with asyncio. Arguments: the broker's address, and the mailbox."""

import asyncio
import sys
from collections.abc import Awaitable
from typing import Any

from branch import Branch, Op, error_after, outcome_of, placed, root_branch, timeout_s

from agenthub import Hub, Job, RetryLater, StepError, Task, TaskFailedError

# The event loop has only weak references to abandoned branches.
running: set[asyncio.Task[Any]] = set()


async def run_block(branch: Branch, block: list[Op], path: str) -> Branch:
    for op, at in placed(block, path):
        if not branch.scope.has_ended:
            with branch.learning_errors(op, at):
                await execute(branch, op, at)
    return branch


async def execute(branch: Branch, op: Op, path: str) -> None:
    match op["do"]:
        case "emit":
            await branch.job.emit(branch.chunk(op, path))
        case "pause":
            await asyncio.sleep(branch.delay_s(op))
        case "rescue":
            try:
                await execute(branch, op["call"], path)
            except (StepError, TaskFailedError) as error:
                await run_block(branch, op["catch"], f"{path}c")
                raise error_after(op, error)
        case "loop":
            for turn in range(op["times"]):
                await run_block(branch, op["body"], f"{path}l{turn}")
        case "remaining":
            for turn in branch.remaining(op, path):
                await run_block(branch.copy(), op["body"], turn)
        case "locked":
            async with branch.semaphore:
                await run_block(branch, op["body"], f"{path}k")
        case "early":
            started = [(one, at, start(branch, one, at)) for one, at in placed(op["branches"][0], f"{path}&0")]
            await run_block(branch, op["branches"][1], f"{path}&1")
            for one, at, pending in started:
                with branch.learning_errors(one, at):
                    branch.learn(at, outcome_of(one, await pending))
        case "switch":
            index = branch.digest % len(op["branches"])
            await run_block(branch, op["branches"][index], f"{path}s{index}")
        case "try":
            try:
                await run_block(branch, op["body"], f"{path}t")
            except (StepError, RetryLater) as error:
                await run_block(branch, op["catch"], f"{path}c")
                if isinstance(error, RetryLater) and branch.scope.name:
                    raise
            finally:
                await run_block(branch, op["finally"], f"{path}f")
        case "allSettled" | "all" | "race":
            await join(branch, op, path)
        case _:
            branch.learn(path, outcome_of(op, await call(branch, op, path)))


def start(branch: Branch, op: Op, path: str) -> Awaitable[Any]:
    pending = call(branch, op, path)
    return keep(asyncio.create_task(pending)) if asyncio.iscoroutine(pending) else pending


def call(branch: Branch, op: Op, path: str) -> Awaitable[Any]:
    job = branch.job
    match op["do"]:
        case "sleep":
            return job.sleep(op["ms"] / 1000, key=branch.key(path))
        case "ask":
            return job.ask(f"{path}@{branch.digest}", answer=str, timeout_s=timeout_s(op))
        case "receive":
            return job.receive(branch.expect(op, path), timeout_s=timeout_s(op))
        case "take":
            return job.take_inputs(branch.expect(op, path))
        case "request":
            return job.request("children", **branch.subtask(op, path))
        case "publish":
            return job.publish("children", **branch.subtask(op, path))
        case "cleanup":
            return job.cleanup("children", on=["succeeded"], **branch.subtask(op, path))
        case "outage":
            return job.step(path, branch.outage, retry=False)
        case _:
            return step(branch.copy(), op, path)


def step(caller: Branch, op: Op, path: str) -> Awaitable[str]:
    async def body() -> str:
        inner = caller.begin_body(op, path)
        with inner.running_scope():
            await asyncio.sleep(inner.delay_s(op))
            await run_block(inner, op["body"], f"{path}/")
            return inner.end_body(op, path)

    return caller.job.step(op["name"], body, **caller.step_options(op, path))


async def join(branch: Branch, op: Op, path: str) -> None:
    forks = branch.forks(op, path, asyncio.Semaphore(op.get("permits", 0)))
    tasks = [keep(asyncio.create_task(run_block(*fork))) for fork in forks]
    try:
        if op["do"] == "all":
            branch.merge(await asyncio.gather(*tasks))
        elif op["do"] == "race":
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            branch.merge([min(done, key=tasks.index).result()])
        else:
            await asyncio.gather(*tasks, return_exceptions=True)
            branch.merge([task.result() for task in tasks])
    finally:
        if op["cancels"]:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


def keep(task: asyncio.Task[Any]) -> asyncio.Task[Any]:
    running.add(task)
    task.add_done_callback(forget)
    return task


def forget(task: asyncio.Task[Any]) -> None:
    running.discard(task)
    if not task.cancelled():
        task.exception()


async def handle(task: Task, job: Job) -> int:
    branch = root_branch(task, job)
    with branch.running_scope():
        await run_block(branch, task.json()["body"], "")
    return branch.run


async def main() -> None:
    hub = Hub(sys.argv[1])
    hub.work(sys.argv[2], handle, concurrency=100)
    await asyncio.Event().wait()


asyncio.run(main())
