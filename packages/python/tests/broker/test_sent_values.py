"""The receiver of a payload or a result gets what its sender meant. test/conformance/values generates further cases."""

import dataclasses
import datetime
import enum
import itertools
import uuid
from typing import Annotated, Any, Literal

import pytest
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, PlainSerializer, PrivateAttr, field_validator
from waiting import TIMEOUT_S

from agenthub import App, Contract, InvalidResultError, TaskFailedError

COUNTER = itertools.count(1)
Cents = Annotated[int, AfterValidator(lambda euros: euros * 100)]


class Update(BaseModel):
    name: str | None = None
    email: str | None = None
    active: bool = True
    tags: list[str] = Field(default_factory=list)


class Quote(BaseModel):
    amount: Cents


class Approved(BaseModel):
    reason: str


class Rejected(BaseModel):
    reason: str


class Granted(Approved):
    voucher: str | None = None


class Denied(Approved):
    code: int | None = None


def received(hub, mailbox, kind, payload, *, has_contract=True, **fields):
    values, target = [], Contract(mailbox, input=kind) if has_contract else mailbox
    hub.work(target, lambda value, job: values.append(value), **({} if has_contract else {"input": kind}))
    hub.request(target, payload, **fields).result(TIMEOUT_S)
    return values[0]


@pytest.mark.parametrize("has_contract", [True, False])
def test_unset_fields_arrive_unset(hub, mailbox, has_contract):
    sent = [Update(name="Ann"), Update(email=None, active=True)]
    sent[0].tags.append("new")
    got = received(hub, mailbox, list[Update], sent, has_contract=has_contract)
    assert got == sent
    assert [each.model_fields_set for each in got] == [{"name"}, {"email", "active"}]


def test_a_worker_without_the_model_gets_the_defaults_but_no_unset_none(hub, mailbox):
    hub.work(mailbox, lambda task, job: task.json())
    assert hub.request(mailbox, Update(name="Ann")).result(TIMEOUT_S).json() == {
        "name": "Ann",
        "active": True,
        "tags": [],
    }


@pytest.mark.parametrize("output", [Update, None])
def test_a_result_has_all_its_keys_and_its_unset_fields_arrive_unset(hub, mailbox, output):
    hub.work(mailbox, lambda task, job: Update(name="Ann"), output=output)
    result = hub.request(Contract(mailbox, output=Update)).result(TIMEOUT_S)
    assert (result.json()["email"], result.value.model_fields_set) == (None, {"name"})


def test_headers_that_are_copied_to_another_payload_unset_nothing(hub, mailbox):
    values = []
    hub.work(f"{mailbox}-child", lambda value, job: values.append(value), input=Update)
    other = {"email": None, "active": False}
    hub.work(mailbox, lambda task, job: job.request(f"{mailbox}-child", other, headers=dict(task.headers)).result())
    hub.request(mailbox, Update(name="Ann")).result(TIMEOUT_S)
    assert values[0].model_fields_set == {"email", "active"}


def test_a_sub_task_keeps_the_id_of_its_payload_with_nulls(hub, mailbox):
    payloads = []

    def parent(task, job):
        # Earlier releases have sent the bytes of this dict for the model.
        payload = Update(name="Ann") if job.attempt == 1 else Update(name="Ann").model_dump()
        job.request(f"{mailbox}-child", payload).result()
        if job.attempt == 1:
            raise RuntimeError("once more")

    hub.work(f"{mailbox}-child", lambda task, job: payloads.append(task.json()))
    hub.work(mailbox, parent)
    hub.request(mailbox, backoff_s=0.001).result(TIMEOUT_S)
    assert payloads == [{"name": "Ann", "active": True, "tags": []}]


@pytest.mark.parametrize("has_contract", [True, False])
def test_the_classes_of_a_union_that_differ_only_in_unset_fields_arrive(hub, mailbox, has_contract):
    got = received(hub, mailbox, Granted | Denied, Denied(reason="late"), has_contract=has_contract)
    assert (type(got), got.model_fields_set) == (Denied, {"reason"})


def test_a_union_of_classes_with_the_same_fields_is_refused(hub, mailbox):
    class Review(BaseModel):
        verdicts: list[Approved | Rejected | None]

    def decide(verdict: Approved | Rejected): ...

    for declare in (
        lambda: Contract(mailbox, output=Approved | Rejected),
        lambda: Contract(mailbox, input=Review),
        lambda: hub.work(mailbox, lambda value, job: None, input=Approved | Rejected),
        lambda: App().handler(mailbox)(decide),
    ):
        with pytest.raises(TypeError, match="can't tell Approved from Rejected: give each class a field"):
            declare()


def test_a_tag_or_a_validator_tells_classes_apart(hub, mailbox):
    class Tagged(Approved):
        kind: Literal["tagged"] = "tagged"

    class Short(Approved):
        @field_validator("reason")
        @classmethod
        def check(cls, reason):
            assert len(reason) < 3
            return reason

    sent = [Short(reason="no"), Tagged(reason="late"), Rejected(reason="late")]
    assert received(hub, mailbox, list[Short | Rejected | Tagged], sent) == sent


def test_a_value_that_a_union_would_read_as_another_class_is_refused(hub, mailbox):
    sent, paid = enum.Enum("Sent", {"DONE": "done", "LOST": "lost"}), enum.Enum("Paid", {"DONE": "done"})
    contract = Contract(mailbox, input=sent | paid, output=list[sent | paid])
    with pytest.raises(TypeError, match="the value is Paid, but would be read as Sent"):
        hub.request(contract, paid.DONE)
    hub.work(contract, lambda value, job: [value, paid.DONE])
    with pytest.raises(TaskFailedError, match=r"invalid output: \[1\] is Paid, but would be read as Sent"):
        hub.request(contract, sent.LOST).result(TIMEOUT_S)


TWICE = "amount would be converted twice, from 500 to 50000"


def test_a_payload_is_converted_once(hub, mailbox):
    assert received(hub, mailbox, Quote, {"amount": 5}).amount == 500
    with pytest.raises(TypeError, match=TWICE):
        hub.request(Contract(mailbox, input=Quote), Quote(amount=5))
    hub.work(
        f"{mailbox}-parent", lambda task, job: job.request(Contract(mailbox, input=Quote), Quote(amount=5)).result()
    )
    with pytest.raises(TaskFailedError, match=TWICE):
        hub.request(f"{mailbox}-parent", max_attempts=1).result(TIMEOUT_S)


def test_a_result_is_converted_once(hub, mailbox):
    plain, typed, shared = (Contract(f"{mailbox}-{name}", output=Quote) for name in ("plain", "typed", "shared"))
    hub.work(plain.mailbox, lambda task, job: {"amount": 5})
    hub.work(typed.mailbox, lambda task, job: {"amount": 5}, output=Quote)
    hub.work(shared, lambda task, job: {"amount": 5})
    assert hub.request(plain).result(TIMEOUT_S).value.amount == 500
    assert hub.request(typed.mailbox).result(TIMEOUT_S).json() == {"amount": 500}
    with pytest.raises(InvalidResultError, match=TWICE):
        hub.request(typed).result(TIMEOUT_S)
    with pytest.raises(TaskFailedError, match=TWICE):
        hub.request(shared).result(TIMEOUT_S)


def test_normalizations_and_conversions_with_a_serializer_are_no_second_conversion(hub, mailbox):
    class Order(BaseModel):
        amount: Annotated[Cents, PlainSerializer(lambda cents: cents // 100)]
        name: Annotated[str, AfterValidator(str.strip)]
        visit: Annotated[int, AfterValidator(lambda _: next(COUNTER))]
        labels: set[str]
        extra: dict[str, Any]

    order = Order(amount=5, name="", visit=0, labels=set("abcdefgh"), extra={"at": datetime.date.min, "pair": (1, 2)})
    order.name = " Ann "
    contract = Contract(mailbox, input=Order, output=Order)
    hub.work(contract, lambda value, job: value)
    got = hub.request(contract, order).result(TIMEOUT_S).value
    assert (got.amount, got.name) == (500, "Ann")


@pytest.mark.parametrize(
    ("kind", "has_contract", "payload", "expected"),
    [
        *((str | None, False, each, each) for each in ("Book Rome", "null", "", None)),
        (str | list[str], True, '["a"]', '["a"]'),
        (int | str, True, "42", "42"),
        (str | list[str], False, "Book Rome", "Book Rome"),
        # The CLI sends JSON as text.
        (str | list[str], False, '["a"]', ["a"]),
        (Literal["yes"] | list[str], True, '["a"]', ["a"]),
    ],
)
def test_a_union_with_str_takes_text(hub, mailbox, kind, has_contract, payload, expected):
    assert received(hub, mailbox, kind, payload, has_contract=has_contract) == expected


@pytest.mark.parametrize(
    ("payload", "fields", "expected"), [("", {}, ""), (b"null", {"content_type": "application/json"}, None)]
)
def test_the_optional_text_of_an_app_tells_an_empty_text_from_none(hub, mailbox, payload, fields, expected):
    app = App()

    @app.handler(mailbox)
    def echo(text: str | None):
        return [text]

    app.attach(hub)
    assert hub.request(mailbox, payload, **fields).result(TIMEOUT_S).json() == [expected]


class Order(BaseModel):
    model_config = ConfigDict(frozen=True)
    id: uuid.UUID = Field(default_factory=uuid.uuid4)
    at: datetime.datetime = Field(default_factory=datetime.datetime.now)
    seats: list[int] = Field(default_factory=lambda: [next(COUNTER) for _ in range(next(COUNTER) % 5)])
    currency: str = "EUR"
    _token: int = PrivateAttr(default_factory=lambda: next(COUNTER))


@dataclasses.dataclass(frozen=True, slots=True)
class Ticket:
    day: int = dataclasses.field(default_factory=lambda: len(RUNS))


RUNS = []


@pytest.mark.parametrize(
    ("kind", "payload"),
    [
        (Order, {}),
        (dict[int, tuple[Order, Ticket]], {1: [{}, {}]}),
        (Ticket, {}),
        (list[Order], [{}] * 300),
        (Annotated[str, AfterValidator(lambda name: f"{name}-{next(COUNTER)}")], "order"),
    ],
)
def test_what_a_type_generates_is_the_same_in_each_run(hub, mailbox, kind, payload):
    RUNS.clear()

    def handle(value, job):
        RUNS.append(value)
        job.step("create", lambda: 1)
        if job.attempt < 3:
            raise RuntimeError("once more")

    hub.work(mailbox, handle, input=kind)
    events = list(hub.stream(mailbox, payload, backoff_s=0.001))
    assert [RUNS[0]] * 3 == RUNS
    assert [event.name for event in events if event.kind == "step"] == ["create"]


@pytest.mark.parametrize("call", ["request", "save", "suspend"])
def test_a_generated_value_is_recorded_before_other_effects(hub, mailbox, call):
    orders = []

    def handle(order, job):
        orders.append(order)
        if call == "request":
            job.request(f"{mailbox}-child", order).result()
        elif len(orders) == 1:
            getattr(job, call)("Ship it?")
        if len(orders) == 1:
            raise RuntimeError("once more")

    hub.work(f"{mailbox}-child", lambda task, job: None)
    hub.work(mailbox, handle, input=Order)
    hub.request(mailbox, {}, backoff_s=0.001, on_question=lambda question: "yes").result(TIMEOUT_S)
    assert orders == [orders[0]] * 2


def test_a_handler_without_calls_records_nothing(hub, mailbox):
    hub.work(mailbox, lambda order, job: order.currency, input=Order)
    assert [(event.kind, event.number) for event in hub.stream(mailbox, {})] == [("end", 1)]


def test_what_the_type_of_an_answer_generates_is_the_same_in_each_run(hub, mailbox):
    answers = []

    def handle(task, job):
        answers.append(job.ask("Which order?", answer=Order))
        if job.attempt == 1:
            raise RuntimeError("once more")

    hub.work(mailbox, handle)
    hub.request(mailbox, backoff_s=0.001, on_question=lambda question: {}).result(TIMEOUT_S)
    assert answers == [answers[0]] * 2
