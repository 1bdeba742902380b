"""A worker that interprets programs with asyncio. Arguments: the broker's address, and the mailbox."""

import asyncio
import sys

from branch import Branch, Op, error_after, timeout_s

from agenthub import Hub, Job, StepError, Task, TaskFailedError

# The event loop has only weak references to abandoned branches.
running: set[asyncio.Task[Branch]] = set()


async def run_block(branch: Branch, block: list[Op], path: str) -> Branch:
    for index, op in enumerate(block):
        if not branch.scope.has_ended:
            at = f"{path}.{op.get('label', index)}"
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
        case "switch":
            index = branch.digest % len(op["branches"])
            await run_block(branch, op["branches"][index], f"{path}s{index}")
        case "try":
            try:
                await run_block(branch, op["body"], f"{path}t")
            except StepError:
                await run_block(branch, op["catch"], f"{path}c")
            finally:
                await run_block(branch, op["finally"], f"{path}f")
        case "allSettled" | "all" | "race":
            await join(branch, op, path)
        case _:
            branch.learn(path, await call(branch, op, path))


async def call(branch: Branch, op: Op, path: str) -> str:
    job = branch.job
    match op["do"]:
        case "sleep":
            await job.sleep(op["ms"] / 1000, key=branch.key(path))
            return "slept"
        case "ask":
            return await job.ask(f"{path}@{branch.digest}", timeout_s=timeout_s(op))
        case "receive":
            return await job.receive(branch.expect(op, path), timeout_s=timeout_s(op))
        case "take":
            return " ".join(await job.take_inputs(branch.expect(op, path)))
        case "request":
            return (await job.request("children", **branch.subtask(op, path))).text()
        case "publish":
            await job.publish("children", **branch.subtask(op, path))
            return "published"
        case "cleanup":
            await job.cleanup("children", on=["succeeded"], **branch.subtask(op, path))
            return "registered"
        case "outage":
            return await job.step(path, branch.outage, retry=False)
        case _:
            return await step(branch.copy(), op, path)


async def step(caller: Branch, op: Op, path: str) -> str:
    async def body() -> str:
        inner = caller.begin_body(path)
        with inner.scope:
            await asyncio.sleep(inner.delay_s(op))
            await run_block(inner, op["body"], f"{path}/")
            return inner.end_body(op, path)

    return await caller.job.step(op["name"], body, **caller.step_options(op, path))


async def join(branch: Branch, op: Op, path: str) -> None:
    tasks = [asyncio.create_task(run_block(*fork)) for fork in branch.forks(op, path)]
    for task in tasks:
        running.add(task)
        task.add_done_callback(forget)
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


def forget(task: asyncio.Task[Branch]) -> None:
    running.discard(task)
    if not task.cancelled():
        task.exception()


async def handle(task: Task, job: Job) -> int:
    program = task.json()
    branch = Branch(job, task.id, int(task.headers["run"]), program["hasKeys"])
    with branch.scope:
        await run_block(branch, program["body"], "")
    return branch.run


async def main() -> None:
    hub = Hub(sys.argv[1])
    hub.work(sys.argv[2], handle, concurrency=100)
    await asyncio.Event().wait()


asyncio.run(main())
