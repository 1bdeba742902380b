"""Contracts at run time. static_types.py checks their types."""

import asyncio
import pickle

import pytest
from pydantic import BaseModel, Field

from agenthub import App, Contract, InvalidResultError, PermanentError, TaskFailedError, Upload
from agenthub.testing import BROKER_FLAGS, Harness, LocalBroker

TIMEOUT_S = 30
MISMATCH = r"the result of task \S+ does not match the contract of \S+: euros: "


class Order(BaseModel):
    prices: list[int]


class Total(BaseModel):
    euros: int


ORDER = Order(prices=[1, 2])


def add(order, job):
    if not order.prices:
        raise PermanentError("no prices")
    return Total(euros=sum(order.prices))


@pytest.fixture
def total(mailbox):
    return Contract(mailbox, input=Order, output=Total)


def streamed(hub, contract, payload):
    stream = hub.stream(contract, payload)
    list(stream)
    return stream.result


def test_a_worker_and_its_callers_share_a_contract(hub, total):
    hub.work(total, add)
    result = hub.request(total, ORDER).result(TIMEOUT_S)
    assert result.value == Total(euros=3)
    assert pickle.loads(pickle.dumps(result)).value == Total(euros=3)
    assert streamed(hub, total, ORDER).value == Total(euros=3)
    assert hub.get_card(total.mailbox).result().input_schema["required"] == ["prices"]
    with pytest.raises(TaskFailedError, match="invalid input: prices"):
        hub.request(total, {}).result(TIMEOUT_S)


def test_a_failed_task_has_no_value(hub, total):
    hub.work(total, add)
    result = streamed(hub, total, Order(prices=[]))
    with pytest.raises(TaskFailedError, match="no prices"):
        _ = result.value


def test_a_result_that_does_not_match_is_refused(hub, total):
    hub.work(total.mailbox, lambda task, job: {"euros": "three"})
    assert isinstance(hub.request(total, ORDER).exception(TIMEOUT_S), InvalidResultError)
    with pytest.raises(InvalidResultError, match=MISMATCH):
        streamed(hub, total, ORDER)


@pytest.mark.parametrize(
    ("output", "returned", "expected"),
    [
        (str, "Ann", "Ann"),
        (str, '"Ann"', '"Ann"'),
        (str, b"3", "3"),
        (Total, '{"euros": 3}', Total(euros=3)),
        (int | None, None, None),
        (list[int], Upload(b"[3]"), [3]),
    ],
)
def test_a_worker_needs_no_types(hub, mailbox, output, returned, expected):
    hub.work(mailbox, lambda task, job: returned)
    assert hub.request(Contract(mailbox, output=output)).result(TIMEOUT_S).value == expected


def test_wrong_arguments_are_refused(hub, total):
    class Renamed(BaseModel):
        euros: int = Field(0, serialization_alias="EUR")

    with pytest.raises(ValueError, match="needs a mailbox"):
        Contract("")
    with pytest.raises(TypeError, match="input must be a type"):
        Contract("a", input=ORDER)
    with pytest.raises(TypeError, match="no input or output with a contract"):
        hub.work(total, add, input=Order)
    with pytest.raises(TypeError, match="writes 'EUR' but reads 'euros'"):
        hub.work(Contract("a", output=Renamed), add)
    with pytest.raises(TypeError, match="writes 'EUR' but reads 'euros'"):
        App().handler(Contract("a", output=list[Renamed]))(add)


def test_a_retry_that_adopts_the_contract_gets_the_same_sub_tasks(hub, total):
    ran, ids = [], []

    def child(task, job):
        ran.append(task.id)
        return {"euros": 3}

    def parent(task, job):
        target = total.mailbox if job.attempt == 1 else total
        job.step("begin", lambda: 1)
        job.publish(target, Order(prices=[]), detached=True).result()
        result = job.request(target, ORDER).result()
        ids.append(result.task_id)
        if job.attempt == 1:
            raise RuntimeError("once more")
        job.sleep(1.5)
        return result.value

    hub.work(total.mailbox, child)
    hub.work(f"{total.mailbox}-parent", parent)
    assert hub.request(f"{total.mailbox}-parent", backoff_s=0.001).result(TIMEOUT_S).json() == {"euros": 3}
    assert len(set(ids)) == 1
    assert len(ran) == 2


def test_a_sub_task_whose_result_does_not_match_fails_its_parent_at_once(hub, total):
    hub.work(total.mailbox, lambda task, job: {})
    hub.work(f"{total.mailbox}-parent", lambda task, job: job.request(total, ORDER).result().value)
    with pytest.raises(TaskFailedError, match=MISMATCH) as failure:
        hub.request(f"{total.mailbox}-parent").result(TIMEOUT_S)
    assert failure.value.result.attempts == 1


def test_the_harness_takes_a_contract_and_replays_a_mismatch_that_the_handler_has_caught(total):
    app, wrong = App(), Contract("wrong", output=int)
    app.handler(wrong.mailbox)(lambda task: "three")

    @app.handler(total)
    async def fall_back(order, job):
        async def euros():
            try:
                return (await job.request(wrong)).value
            except InvalidResultError:
                return await job.step("fall back", lambda: sum(order.prices))

        found, _ = await asyncio.gather(euros(), job.step("beside", lambda: 1))
        await job.ask("Right?", answer=bool)
        return Total(euros=found)

    with LocalBroker(flags=BROKER_FLAGS) as broker, Harness(broker.address) as harness:
        run = harness.run(app, total, ORDER, answers=[True], check_replay=True)
        assert run.result.value == Total(euros=3)
        assert harness.check_change(app, app, total, ORDER, answers=[True]) == []
        assert harness.run(add, total, ORDER).result.value == Total(euros=3)
