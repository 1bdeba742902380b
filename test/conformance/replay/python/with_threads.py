"""A worker that interprets programs with threads. Arguments: the broker's address, and the mailbox."""

import sys
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor, as_completed
from contextvars import ContextVar
from typing import Any

from branch import Branch, Op, error_after, outcome_of, placed, root_branch, timeout_s

from agenthub import Hub, RetryLater, StepError, Suspended, SyncJob, Task, TaskFailedError

pools_of_run: ContextVar[list[ThreadPoolExecutor]] = ContextVar("pools_of_run")


def run_block(branch: Branch, block: list[Op], path: str) -> Branch:
    for op, at in placed(block, path):
        if not branch.scope.has_ended:
            with branch.learning_errors(op, at):
                execute(branch, op, at)
    return branch


def execute(branch: Branch, op: Op, path: str) -> None:
    match op["do"]:
        case "emit":
            branch.job.emit(branch.chunk(op, path))
        case "pause":
            time.sleep(branch.delay_s(op))
        case "rescue":
            try:
                execute(branch, op["call"], path)
            except (StepError, TaskFailedError) as error:
                run_block(branch, op["catch"], f"{path}c")
                raise error_after(op, error)
        case "loop":
            for turn in range(op["times"]):
                run_block(branch, op["body"], f"{path}l{turn}")
        case "remaining":
            for turn in branch.remaining(op, path):
                run_block(branch.copy(), op["body"], turn)
        case "locked":
            with branch.semaphore:
                run_block(branch, op["body"], f"{path}k")
        case "early":
            started = [(one, at, start(branch, one, at)) for one, at in placed(op["branches"][0], f"{path}&0")]
            run_block(branch, op["branches"][1], f"{path}&1")
            for one, at, pending in started:
                with branch.learning_errors(one, at):
                    branch.learn(at, outcome_of(one, pending.result()))
        case "switch":
            index = branch.digest % len(op["branches"])
            run_block(branch, op["branches"][index], f"{path}s{index}")
        case "try":
            try:
                run_block(branch, op["body"], f"{path}t")
            except (StepError, RetryLater) as error:
                run_block(branch, op["catch"], f"{path}c")
                if isinstance(error, RetryLater) and branch.scope.name:
                    raise
            finally:
                run_block(branch, op["finally"], f"{path}f")
        case "allSettled" | "all" | "race":
            join(branch, op, path)
        case _:
            branch.learn(path, outcome_of(op, call(branch, op, path)))


def start(branch: Branch, op: Op, path: str) -> Future[Any]:
    if op["do"] == "request":
        return branch.job.request("children", **branch.subtask(op, path))
    pool = ThreadPoolExecutor(1)
    future = pool.submit(branch.job.bind(call), branch.copy(), op, path)
    pool.shutdown(wait=False)
    pools_of_run.get().append(pool)
    return future


def call(branch: Branch, op: Op, path: str) -> Any:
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
            return start(branch, op, path).result()
        case "publish":
            return job.publish("children", **branch.subtask(op, path)).result()
        case "cleanup":
            return job.cleanup("children", on=["succeeded"], **branch.subtask(op, path)).result()
        case "outage":
            return job.step(path, branch.outage, retry=False)
        case _:
            return step(branch.copy(), op, path)


def step(caller: Branch, op: Op, path: str) -> str:
    def body() -> str:
        inner = caller.begin_body(op, path)
        with inner.running_scope():
            time.sleep(inner.delay_s(op))
            run_block(inner, op["body"], f"{path}/")
            return inner.end_body(op, path)

    return caller.job.step(op["name"], body, **caller.step_options(op, path))


def join(branch: Branch, op: Op, path: str) -> None:
    pool = ThreadPoolExecutor(len(op["branches"]))
    forks = branch.forks(op, path, threading.Semaphore(op.get("permits", 0)))
    futures = [pool.submit(branch.job.bind(run_block), *fork) for fork in forks]
    pool.shutdown(wait=op["do"] == "allSettled")
    pools_of_run.get().append(pool)
    if op["do"] == "race":
        futures = [next(as_completed(futures))]
    elif op["do"] == "all":
        for future in as_completed(futures):
            future.result()
    branch.merge([future.result() for future in futures])


def handle(task: Task, job: SyncJob) -> int:
    branch = root_branch(task, job)
    pools_of_run.set([])
    with branch.running_scope():
        try:
            run_block(branch, task.json()["body"], "")
        except Suspended:
            # All pools of a process share a lock in `submit`, so a branch may make its first call after the quiet period.
            # The SDK notices that call only while the handler is running.
            for pool in pools_of_run.get():
                pool.shutdown()
            raise
    return branch.run


hub = Hub(sys.argv[1])
hub.work(sys.argv[2], handle, concurrency=100)
threading.Event().wait()
