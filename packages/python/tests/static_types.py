"""What type checkers accept and reject. `make check` runs mypy on this file, and fails for an unused `type: ignore`."""

import asyncio
from collections.abc import AsyncIterator, Generator
from typing import Any, Literal, assert_type

from agenthub import (
    App,
    Contract,
    Hub,
    HubFuture,
    Job,
    Message,
    Outcome,
    Progress,
    PublishAck,
    Request,
    Result,
    SyncJob,
    Task,
    TaskState,
)
from agenthub.testing import Harness


def each_call_gives_its_own_type(hub: Hub) -> None:
    hub.work("a", lambda task, job: task.outcome)  # type: ignore[attr-defined]
    hub.results("a", lambda result, job: assert_type(result, Result))
    request = hub.request("a", on_progress=lambda progress: progress.percent)
    hub.request("a", on_progress=lambda progress: progress.error)  # type: ignore[attr-defined]
    assert_type(request.result().outcome, Outcome)
    assert_type(next(hub.watch("a")).state, TaskState)


def a_wrong_value_is_rejected(hub: Hub, result: Result) -> list[bool]:
    return [
        result.outcome == "succeeded",
        result.outcome == "success",  # type: ignore[comparison-overlap]
        next(hub.list_tasks()).state == "pending",  # type: ignore[comparison-overlap]
        next(hub.list_tasks()).waits_for == "worker",  # type: ignore[comparison-overlap]
        hub.cancel("a", "b").result() == "canceled",  # type: ignore[comparison-overlap]
    ]


def a_field_of_another_message_is_rejected(task: Task, result: Result, progress: Progress) -> list[object]:
    return [
        task.outcome,  # type: ignore[attr-defined]
        result.percent,  # type: ignore[attr-defined]
        progress.error,  # type: ignore[attr-defined]
    ]


def a_message_is_accepted_as_an_annotation(hub: Hub) -> HubFuture[PublishAck]:
    def show(message: Message) -> None:
        print(message.task_id, message.text())

    def handle(task: Message, job: Job) -> str:
        return f"{task.id}: {task.text()}"

    hub.work("a", handle)
    hub.results("a", handle)
    show(hub.request("a", on_progress=show).result())
    return hub.publish("a")


class Plan: ...


async def think() -> Plan:
    return Plan()


async def words() -> AsyncIterator[str]:
    yield "a"


def words_and_plan() -> Generator[str, None, Plan]:
    yield "a"
    return Plan()


async def steps_and_waits_give_their_types_in_a_coroutine(task: Task, job: Job) -> None:
    assert_type(await job.step("a", think), Plan)
    assert_type(await job.step("a", lambda: think()), Plan)
    assert_type(await job.step("a", lambda: 1), int)
    assert_type(await job.step("a", words), None)
    assert_type(await job.step("a", words_and_plan), Plan)
    assert_type(await job.step("a", dict, result=list[Plan]), list[Plan])
    assert_type(await job.ask("?", answer=bool), bool)
    assert_type(await job.ask("?", answer=Literal["a", "b"]), Any)
    assert_type(await asyncio.create_task(job.receive("a", answer=Plan)), Plan)
    job.sleep(1)  # type: ignore[unused-coroutine]


def steps_and_waits_give_their_values_in_a_thread(task: Task, job: SyncJob) -> None:
    assert_type(job.step("a", lambda: 1), int)
    assert_type(job.step("a", words_and_plan), Plan)
    assert_type(job.step("a", dict, result=Plan), Plan)
    assert_type(job.ask("?", answer=bool), bool)
    assert_type(job.receive("a"), Any)
    job.sleep(1)


def a_worker_takes_both_kinds_of_job(hub: Hub) -> None:
    hub.work("a", steps_and_waits_give_their_types_in_a_coroutine)
    hub.work("a", steps_and_waits_give_their_values_in_a_thread)
    hub.work("a", lambda task, job: job.ask("?", answer=int) + 1)


def a_handler_of_an_app_keeps_its_type(app: App) -> None:
    @app.handler("a", concurrency=1)
    def count(text: str) -> int:
        return len(text)

    assert_type(count("a"), int)
    count(1)  # type: ignore[arg-type]
    app.handler("a", concurency=1)  # type: ignore[call-overload]


class Order: ...


PLAN = Contract("type:plan", input=Order, output=Plan)


def a_contract_infers_its_types() -> None:
    assert_type(PLAN, Contract[Order, Plan])
    assert_type(Contract("a", input=list[int]), Contract[list[int], Any])
    assert_type(Contract("a", output=Plan), Contract[Any, Plan])
    either: Contract[Order | None, Plan] = Contract("a", input=Order | None, output=Plan)
    assert_type(either, Contract[Order | None, Plan])


async def a_contract_types_the_calls_of_a_hub(hub: Hub) -> None:
    assert_type(hub.request(PLAN, Order(), priority="high").result().value, Plan)
    assert_type((await hub.request(PLAN, Order())).value, Plan)
    assert_type((await asyncio.gather(hub.request(PLAN, Order())))[0].value, Plan)
    assert_type(hub.request(PLAN.mailbox, 1), Request)
    if result := hub.stream(PLAN, Order()).result:
        assert_type(result.value, Plan)
    hub.publish(PLAN, Order())
    hub.request(PLAN, Plan())  # type: ignore[misc]
    hub.request(PLAN)  # type: ignore[call-overload]
    hub.publish(PLAN, {})  # type: ignore[misc]
    hub.stream(PLAN, "order")  # type: ignore[misc]


async def a_contract_types_sub_tasks(job: Job) -> None:
    assert_type((await job.request(PLAN, Order(), key="a")).value, Plan)
    job.publish(PLAN, Order(), detached=True)
    job.cleanup(PLAN, Order())
    job.request(PLAN, Plan())  # type: ignore[misc]
    job.publish(PLAN, Plan())  # type: ignore[misc]
    job.cleanup(PLAN, Plan())  # type: ignore[misc]


def a_contract_types_its_handlers(hub: Hub, app: App) -> None:
    @app.handler(PLAN, concurrency=1)
    def plan(order: Order) -> Plan:
        return Plan()

    @app.handler(PLAN)
    async def plan_async(order: Order, job: Job) -> Plan:
        return Plan()

    def takes_text(text: str, job: Job) -> Plan:
        return Plan()

    async def returns_text(order: Order, job: Job) -> str:
        return ""

    assert_type(plan(Order()), Plan)
    hub.work(PLAN, plan_async)
    hub.work(PLAN, lambda order, job: plan(order))
    hub.work(PLAN, lambda order, job: order.plan)  # type: ignore[attr-defined]
    app.handler(PLAN)(takes_text)  # type: ignore[arg-type]
    app.handler(PLAN)(returns_text)  # type: ignore[arg-type]
    hub.work(PLAN, takes_text)  # type: ignore[arg-type]
    hub.work(PLAN, returns_text)  # type: ignore[arg-type]


def a_contract_types_a_test(harness: Harness, app: App) -> None:
    assert_type(harness.run(app, PLAN, Order(), check_replay=True).result.value, Plan)
    harness.check_change(app, app, PLAN, Order())
    harness.run(app, PLAN, Plan())  # type: ignore[misc]
    harness.check_change(app, app, PLAN, Plan())  # type: ignore[misc]
