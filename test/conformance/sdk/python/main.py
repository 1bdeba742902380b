"""The driver of the Python SDK. ../protocol.ts describes what it does."""

import asyncio
import json
import math
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, NoReturn

import agenthub
from agenthub import Hub, Job, Message, PermanentError, RetryLater, TaskFailedError, TaskFields, TaskInfo, Worker

Json = dict[str, Any]

CONNECT_TIMEOUT_S = 30

hubs: dict[str, Hub] = {}
timeouts: dict[str, float] = {}
workers: dict[str, Worker] = {}
gates: dict[str, threading.Event] = {}
output_lock = threading.Lock()


class QuotaError(Exception):
    """An exception class of the application."""


def write(**output: object) -> None:
    with output_lock:
        print(json.dumps(output), flush=True)


def gate(name: str) -> threading.Event:
    return gates.setdefault(name, threading.Event())


def error_of(spec: Json) -> BaseException:
    error: BaseException
    match spec["kind"]:
        case "permanent":
            error = PermanentError(spec["message"])
        case "later":
            error = RetryLater(spec["ms"] / 1000, spec["message"])
        case "group":
            error = BaseExceptionGroup(spec["message"], [error_of(member) for member in spec["members"]])
        case "cancellation":
            error = asyncio.CancelledError()
        case _:
            error = QuotaError(spec["message"])
    if "cause" in spec:
        error.__cause__ = error_of(spec["cause"])
    return error


def value_of(bad: str) -> Json:
    value: Json = {}
    value["items"] = [{"score": 1}, {"score": {"nan": math.nan, "invalid-text": "\ud800", "cycle": value}[bad]}]
    return value


def payload_of(task: Json) -> object:
    return value_of(task["badValue"]) if "badValue" in task else task.get("steps", [])


def fields_of(task: Json) -> TaskFields:
    fields = TaskFields()
    if "id" in task:
        fields["id"] = task["id"]
    if "keepResult" in task:
        fields["keep_result"] = task["keepResult"]
    if "maxRunMs" in task:
        fields["max_run_s"] = task["maxRunMs"] / 1000
    if "maxAttempts" in task:
        fields["max_attempts"] = task["maxAttempts"]
    return fields


def explode() -> NoReturn:
    raise QuotaError("crashed")


def expire_at_gate(job: Job, name: str) -> None:
    gate(name).wait()
    job.extend(0.001)


def request_sub_task(hub: Hub, task: Json) -> Message:
    return hub.request(task["mailbox"], payload_of(task), **fields_of(task)).result()


def handle(hub: Hub, task: Message, job: Job) -> object:
    for step in task.json():
        match step["do"]:
            case "progress":
                job.progress(50, step["text"])
            case "emit":
                write(event=step["text"])
            case "awaitGate":
                gate(step["text"]).wait()
            case "awaitAbort":
                job.aborted.wait()
            case "expireAtGate":
                threading.Thread(target=expire_at_gate, args=[job, step["text"]]).start()
            case "request":
                with ThreadPoolExecutor(len(step["tasks"])) as pool:
                    list(pool.map(job.bind(partial(request_sub_task, hub)), step["tasks"]))
            case "throw":
                raise error_of(step["error"])
            case "crash":
                explode()
            case "return":
                return step["value"]
            case "returnBadValue":
                return value_of(step["badValue"])
    return None


def request(hub: Hub, agent: str, task: Json) -> Json:
    progress: list[str] = []

    def on_progress(report: Message) -> None:
        progress.append(report.message)
        write(event=f"{agent}: {report.message}")

    pending = hub.request(task["mailbox"], payload_of(task), on_progress=on_progress, **fields_of(task))
    try:
        result = pending.result(timeouts.get(agent))
    except TaskFailedError as error:
        result = error.result
    return {
        "outcome": result.outcome,
        "executor": result.executor,
        "attempts": result.attempts,
        "error": result.error,
        "value": result.json(),
        "progress": list(progress),
    }


def summary_of(info: TaskInfo) -> Json:
    return {
        "id": info.id,
        "state": info.state,
        "executor": info.executor,
        "deadError": info.dead_error,
        "deadStack": info.dead_stack,
    }


def run(agent: str, op: str, args: Json) -> object:
    if op == "connect":
        address, namespace = args.get("address"), args.get("namespace")
        if "timeoutMs" in args:
            timeouts[agent] = args["timeoutMs"] / 1000
        hubs[agent] = Hub(address, agent, namespace=namespace, connect_timeout_s=CONNECT_TIMEOUT_S)
        return None
    hub = hubs[agent]
    match op:
        case "close":
            hub.close()
        case "work":
            workers[args["mailbox"]] = hub.work(args["mailbox"], partial(handle, hub), args["concurrency"])
        case "stop":
            workers[args["mailbox"]].close()
        case "publish":
            task = args["task"]
            return (
                hub.publish(task["mailbox"], payload_of(task), **fields_of(task)).result(timeouts.get(agent)).duplicate
            )
        case "publishBatch":
            tasks = [agenthub.task(task["mailbox"], payload_of(task), **fields_of(task)) for task in args["tasks"]]
            ack = hub.publish_batch(tasks).result()
            return [ack.is_duplicate(index) for index in range(len(tasks))]
        case "request":
            return request(hub, agent, args["task"])
        case "cancel":
            return hub.cancel(args["mailbox"], args["id"]).result() == "cancelled"
        case "getTask":
            info = hub.get_task(args["mailbox"], args["id"]).result()
            return info and summary_of(info)
        case "listTasks":
            listing = hub.list_tasks(args["mailbox"], states=args["states"], page_size=args["pageSize"])
            return [summary_of(info) for info in listing]
        case "listAgents":
            return [info.agent for info in hub.list_agents() if info.mailbox == args["mailbox"]]
        case "openGate":
            gate(args["name"]).set()
    return None


def answer(call: Json) -> None:
    try:
        write(call=call["call"], value=run(call["agent"], call["op"], call["args"]))
    except Exception as error:  # noqa: BLE001 - the scenario gets it.
        write(call=call["call"], error=str(error))


for line in sys.stdin.buffer:
    threading.Thread(target=answer, args=[json.loads(line)]).start()
# Handlers may still wait at a gate.
os._exit(0)
