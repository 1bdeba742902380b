"""The driver of the Python SDK. ../protocol.ts describes what it does."""

import asyncio
import itertools
import json
import math
import os
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Annotated, Any, NoReturn
from urllib.request import urlopen

from pydantic import AfterValidator, BaseModel

import agenthub
from agenthub import (
    AnswerTimeout,
    Content,
    Erasure,
    Hub,
    HubError,
    Job,
    Message,
    PermanentError,
    QuestionEvent,
    RetryLater,
    StepError,
    StepInfo,
    Stream,
    StreamEvent,
    TaskFailedError,
    TaskFields,
    TaskInfo,
    TaskRecord,
    Worker,
)
from agenthub._workers.step_methods import adapter_step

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


def unless_taken(slot: str, value: object) -> object:
    if gate(slot).is_set():
        raise ValueError("is taken")
    return value


class Price(BaseModel):
    amount: Annotated[float, AfterValidator(lambda cents: cents / 100)]


TYPES: dict[str | None, Any] = {
    None: object,
    "slot": Annotated[str, AfterValidator(lambda slot: unless_taken(slot, slot))],
    "price": Price,
}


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
    if "retain" in task:
        fields["retain"] = task["retain"]
    if "ttlMs" in task:
        fields["ttl_s"] = task["ttlMs"] / 1000
    if "cost" in task:
        fields["cost"] = task["cost"]
    if "budget" in task:
        fields["budget"] = task["budget"]
    if "fairnessKey" in task:
        fields["fairness_key"] = task["fairnessKey"]
    if "serialKey" in task:
        fields["serial_key"] = task["serialKey"]
    return fields


def content_of(spec: Json) -> object:
    return bytes.fromhex(spec["hex"]) if "hex" in spec else spec.get("text", spec.get("json"))


def spec_of(content: Content) -> Json:
    match content.kind:
        case "text":
            return {"text": content.text()}
        case "json":
            return {"json": content.json()}
    return {"hex": content.payload.hex()}


def explode() -> NoReturn:
    raise QuotaError("crashed")


def expire_at_gate(job: Job, name: str) -> None:
    gate(name).wait()
    job.extend(0.001)


def request_sub_task(hub: Hub, task: Json) -> Message:
    return hub.request(task["mailbox"], payload_of(task), **fields_of(task)).result()


def answering(agent: str, answers: Json | None) -> Callable[[QuestionEvent], object] | None:
    def on_question(question: QuestionEvent) -> object:
        text = question.content.text()
        write(event=f"{agent}: {text}")
        if text not in answers:
            raise QuotaError("no answer")
        return content_of(answers[text])

    return None if answers is None else on_question


def delegate(agent: str, job: Job, step: Json) -> Message:
    task = step["task"]
    try:
        return job.request(
            task["mailbox"],
            payload_of(task),
            key=step.get("key", ""),
            on_question=answering(agent, step.get("answers")),
            **({"inherit_fairness_key": step["inheritFairnessKey"]} if "inheritFairnessKey" in step else {}),
            **fields_of(task),
        ).result()
    except Exception as error:
        raise QuotaError("no sub-task") from error


def restricted(job: Job, step: Json) -> list[object]:
    wait = {"ask": partial(job.ask, answer=object), "receive": job.receive, "take": job.take_inputs}[step["wait"]]
    answerers = json.loads(os.environ.get("ANSWERERS", "null")) or step.get("answerers")
    got = wait(step["name"], answerers=answerers, with_sender=True)
    answers = got if isinstance(got, list) else [got]
    return [[each.value, each.answered_by, each.on_behalf_of, each.at_ms] for each in answers]


def emit_chunks(job: Job, step: Json) -> None:
    try:
        for chunk in step["chunks"]:
            job.emit(content_of(chunk))
    except Exception:
        if not step.get("ignoreError"):
            raise


def applicable(steps: list[Json], job: Job) -> Iterator[Json]:
    for step in steps:
        if step["do"] != "when":
            yield step
        elif step.get("attempt", job.attempt) == job.attempt and step.get("inputs", len(job.inputs)) == len(job.inputs):
            yield from applicable(step["steps"], job)


def attempt(agent: str, job: Job, steps: list[Json]) -> object:
    try:
        return execute(agent, job, steps)
    except StepError as error:
        return {"step": error.step, "message": error.message}
    except AnswerTimeout:
        return "timeout"


def in_parallel(agent: str, job: Job, branches: list[list[Json]]) -> list[object]:
    with ThreadPoolExecutor(len(branches)) as pool:
        running = [pool.submit(job.bind(execute), agent, job, branch) for branch in branches]
    return [each.result() for each in running]


def in_ended_step(agent: str, job: Job, steps: list[Json]) -> object:
    leftovers: list[Callable[[], object]] = []
    job.step("ended", lambda: leftovers.append(job.bind(partial(execute, agent, job, steps))))
    try:
        return leftovers[0]()
    except HubError as error:
        if error.code.name != "FAILED_PRECONDITION":
            raise
        return "precondition"


def retry_of(step: Json) -> agenthub.Retry | None:
    if "outageMs" not in step:
        return None
    return agenthub.Retry(2, 0.001, outage_s=step["outageMs"] / 1000 or agenthub.OUTAGE_RETRY.outage_s)


def timeout_of(step: Json) -> float | None:
    return step["timeoutMs"] / 1000 if "timeoutMs" in step else None


def work(hub: Hub, agent: str, args: Json) -> Worker:
    mailbox, options = args["mailbox"], {"step_retry": args.get("retry"), "on_change": args.get("onChange")}
    if args.get("checksInput"):
        checked = Annotated[list[Json], AfterValidator(partial(unless_taken, mailbox))]
        return hub.work(mailbox, lambda steps, job: execute(agent, job, steps), input=checked, **options)
    return hub.work(mailbox, lambda task, job: execute(agent, job, task.json()), args["concurrency"], **options)


def execute(agent: str, job: Job, steps: list[Json]) -> object:
    notes: list[object] = []
    for step in applicable(steps, job):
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
                    list(pool.map(job.bind(partial(request_sub_task, hubs[agent])), step["tasks"]))
            case "delegate":
                result = delegate(agent, job, step)
                if step.get("forward"):
                    return result
                notes.append(result.task_id)
            case "throw":
                raise error_of(step["error"])
            case "crash":
                explode()
            case "return":
                return step["value"]
            case "returnBadValue":
                return value_of(step["badValue"])
            case "output":
                emit_chunks(job, step)
            case "save":
                job.save(content_of(step["state"]))
            case "suspend" if len(job.inputs) <= step["inputs"]:
                state = content_of(step.get("state", {}))
                job.suspend(content_of(step["question"]), state, answerers=step.get("answerers"))
            case "returnContinuation":
                return {"state": job.state and spec_of(job.state), "inputs": [spec_of(each) for each in job.inputs]}
            case "step":
                body = partial(execute, agent, job, step["steps"])
                call = partial(adapter_step, job, step["role"]) if "role" in step else job.step
                options = {"key": step.get("key", ""), "cost": step.get("cost"), "retry": retry_of(step)}
                if "type" in step:
                    options["result"] = TYPES[step["type"]]
                notes.append(call(step["name"], body, **options))
            case "compensate":
                try:
                    notes.append(execute(agent, job, step["steps"]))
                except StepError:
                    execute(agent, job, step["undo"])
                    raise
            case "fetch":
                with urlopen(step["text"]) as response:
                    response.read()
            case "inEndedStep":
                notes.append(in_ended_step(agent, job, step["steps"]))
            case "parallel":
                notes.append(in_parallel(agent, job, step["branches"]))
            case "try":
                notes.append(attempt(agent, job, step["steps"]))
            case "ask":
                kind = bool if step.get("boolean") else TYPES[step.get("type")]
                notes.append(job.ask(step["text"], answer=kind, timeout_s=timeout_of(step)))
            case "restricted":
                notes += restricted(job, step)
            case "receive":
                notes.append(job.receive(step["name"], timeout_s=timeout_of(step)))
            case "sleep":
                job.sleep(step["ms"] / 1000, key=step.get("key", ""))
            case "reportCost":
                job.report_cost(step["cost"])
            case "noteKey":
                notes.append(job.step_key)
            case "returnNotes":
                return notes
    return None


def request(hub: Hub, agent: str, task: Json, answers: Json | None) -> Json:
    progress: list[str] = []

    def on_progress(report: Message) -> None:
        progress.append(report.message)
        write(event=f"{agent}: {report.message}")

    pending = hub.request(
        task["mailbox"],
        payload_of(task),
        on_progress=on_progress,
        on_question=answering(agent, answers),
        **fields_of(task),
    )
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


def camel_case(name: str) -> str:
    first, *others = name.split("_")
    return first + "".join(each.title() for each in others)


def present(**fields: object) -> Json:
    return {name: value for name, value in fields.items() if value}


def details_of(event: StreamEvent) -> Json:
    match event.kind:
        case "attempt":
            return {"attempt": event.attempt}
        case "end":
            result = event.result
            return {
                "outcome": result.outcome,
                "error": result.error,
                "value": result.json(),
                "incomplete": event.incomplete,
            }
        case "output":
            return present(content=spec_of(event.content), step=event.step, repeated=event.repeated)
        case "question":
            return present(content=spec_of(event.content), schema=event.schema, inputName=event.input_name)
        case "input":
            return present(content=spec_of(event.content), name=event.name, timedOut=event.timed_out)
        case "early_input":
            return present(content=spec_of(event.content), name=event.name)
        case "step":
            return {"name": event.name, "state": event.state}
        case "subtask_question":
            return {"content": spec_of(event.question.content), "mailbox": event.mailbox}
    return {}


def step_summary_of(step: StepInfo) -> Json:
    return {
        "id": step.id,
        "kind": step.kind,
        "name": step.name,
        "state": camel_case(step.state),
        "cost": step.cost,
        "result": step.result and spec_of(step.result),
    }


def read(agent: str, stream: Stream, limit: int | None = None) -> Json:
    events = []
    for event in itertools.islice(stream, limit):
        events.append({"number": event.number, "kind": camel_case(event.kind), **details_of(event)})
        write(event=f"{agent}: event {event.number}")
    return {"events": events, "text": stream.text()}


def record_summary_of(record: TaskRecord) -> Json:
    result = record.result
    return {
        "id": record.task.id,
        "outcome": result.outcome,
        "executor": result.executor,
        "attempts": result.attempts,
        "value": result.json(),
    }


def selector_of(spec: Json) -> Json:
    if task := spec.get("task"):
        return {"task": (task["mailbox"], task["id"])}
    if header := spec.get("header"):
        return {"header": (header["name"], header["value"])}
    return {"context_id": spec.get("contextId")}


def erasure_summary_of(erasure: Erasure) -> Json:
    return {
        "id": erasure.id,
        "selects": erasure.selects,
        "dryRun": erasure.dry_run,
        "state": erasure.state,
        "tasks": erasure.tasks,
        "unfinished": erasure.unfinished,
        "isDeleted": erasure.deleted_at_ms is not None,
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
            workers[args["mailbox"]] = work(hub, agent, args)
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
            return request(hub, agent, args["task"], args.get("answers"))
        case "stream":
            task = args["task"]
            return read(agent, hub.stream(task["mailbox"], payload_of(task), **fields_of(task)))
        case "events":
            return read(agent, hub.events(args["mailbox"], args["id"], after=args.get("after", 0)), args.get("limit"))
        case "answer":
            options = {"id": args.get("inputId", ""), "question": args.get("question", 0), "name": args.get("name")}
            options["on_behalf_of"] = args.get("onBehalfOf", "")
            return hub.answer(args["mailbox"], args["id"], content_of(args["content"]), **options).result().duplicate
        case "wake":
            hub.wake(args["mailbox"], args["id"]).result()
        case "steps":
            return list(map(step_summary_of, hub.steps(args["mailbox"], args["id"]).result()))
        case "getQuestion":
            info = hub.get_task(args["mailbox"], args["id"]).result()
            question = info and info.question
            return question and {"number": question.number, "content": spec_of(question.content)}
        case "getRecord":
            info = hub.get_task(args["mailbox"], args["id"], include_history=True).result()
            return info and info.record and record_summary_of(info.record)
        case "search":
            filters = {"states": args.get("states", ()), "text": args.get("text", "")}
            return list(map(record_summary_of, hub.search(args["mailbox"], page_size=args["pageSize"], **filters)))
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
        case "erase":
            options = {"until": args["until"]} if "until" in args else {}
            erasing = hub.erase(**selector_of(args["selector"]), dry_run=args.get("dryRun", False), **options)
            return erasure_summary_of(erasing.result())
        case "waitForErasure":
            return erasure_summary_of(hub.wait_for_erasure(args["id"]).result())
        case "getErasure":
            erasure = hub.get_erasure(args["id"]).result()
            return erasure and erasure_summary_of(erasure)
        case "listErasures":
            return list(map(erasure_summary_of, hub.list_erasures().result()))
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
