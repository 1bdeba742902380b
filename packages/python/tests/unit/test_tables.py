"""SQLModel tables as the types of results, payloads and answers."""

import datetime
import json
import uuid
from dataclasses import dataclass
from decimal import Decimal

import pytest
from pydantic import field_serializer, field_validator
from sqlalchemy.orm import defer
from sqlalchemy.orm.exc import DetachedInstanceError
from sqlmodel import Field, Relationship, Session, SQLModel, create_engine

from agenthub import PermanentError
from agenthub._payloads.schemas import model_of, parse_input
from agenthub._payloads.tables import check_same_tables
from agenthub._payloads.values import encode
from agenthub._steps.codecs import codec_of
from agenthub.testing._result_changes import result_changes
from agenthub.v1.task_pb2 import Content


class Bill(SQLModel, table=True):
    id: int = Field(default=None, primary_key=True)
    customer: uuid.UUID | None = None
    due: datetime.date
    price: Decimal = Field(gt=0)
    note: str = ""
    fees: list["Fee"] = Relationship()

    @field_validator("note")
    @classmethod
    def sign(cls, note):
        return f"{note}!"


class Fee(SQLModel, table=True):
    id: int = Field(primary_key=True, foreign_key="bill.id")
    euros: Decimal

    @field_serializer("euros")
    def to_cents(self, euros):
        return int(euros * 100)

    @field_validator("euros", mode="before")
    @classmethod
    def from_cents(cls, cents):
        return Decimal(cents) / 100


class Memo(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)


class Page(SQLModel):
    bills: list[Bill]


@dataclass
class Found:
    bill: Bill


COLUMNS = {"id": None, "customer": uuid.uuid4(), "due": datetime.date(2030, 1, 2), "price": Decimal(40), "note": "a"}


def stored(kind, value):
    return codec_of(kind).decode_result(codec_of(kind).encode(value))


@pytest.fixture
def session():
    engine = create_engine("sqlite://")
    SQLModel.metadata.create_all(engine)
    with Session(engine) as session:
        yield session
    engine.dispose()


@pytest.mark.parametrize(
    ("kind", "wrap", "unwrap"),
    [
        (Bill, lambda row: row, lambda row: row),
        (Bill | None, lambda row: row, lambda row: row),
        (dict[str, tuple[int, list[Bill]]], lambda row: {"a": (1, [row])}, lambda value: value["a"][1][0]),
        (Page, lambda row: Page(bills=[row]), lambda page: page.bills[0]),
        (Found, Found, lambda found: found.bill),
    ],
)
def test_a_stored_row_has_the_columns_of_the_returned_one(kind, wrap, unwrap):
    assert unwrap(stored(kind, wrap(Bill(**COLUMNS)))).model_dump() == COLUMNS


def test_a_validator_reads_what_a_serializer_has_written():
    assert stored(Fee, Fee(id=1, euros=Decimal(4))).euros == 4


def test_an_expired_row_is_loaded_or_refused(session):
    session.add(bill := stored(Bill, Bill(**COLUMNS)))
    session.commit()
    assert stored(list[Bill], [bill])[0].model_dump() == COLUMNS | {"id": 1}
    session.commit()
    session.close()
    with pytest.raises(ValueError, match="is not loaded: refresh the row"):
        stored(list[Bill], [bill])


@pytest.mark.parametrize(
    "restore", [lambda row: stored(Bill, row), lambda row: stored(Page, Page(bills=[row])).bills[0]]
)
def test_a_saved_row_is_restored_as_a_detached_one(session, restore):
    session.add(saved := Bill(**COLUMNS, fees=[Fee(id=1, euros=Decimal(4))]))
    session.commit()
    bill = restore(saved)
    session.close()
    with pytest.raises(DetachedInstanceError):
        len(bill.fees)
    bill.note = "sent"
    session.add(bill)
    session.commit()
    assert (bill.id, bill.note, len(bill.fees)) == (1, "sent", 1)


def test_new_saved_and_changed_rows_in_one_result_keep_their_states(session):
    session.add_all(Bill(**COLUMNS | {"id": key}, fees=[Fee(id=key, euros=Decimal(4))]) for key in (1, 2))
    session.commit()
    saved, changed = session.get(Bill, 1), session.get(Bill, 2)
    changed.note = "sent"
    twin, *bills = stored(list[Bill], [Bill(**COLUMNS | {"id": 1}), saved, changed, Bill(**COLUMNS)])
    session.close()
    assert twin.fees == []
    for bill in bills[:2]:
        with pytest.raises(DetachedInstanceError):
            len(bill.fees)
    session.add_all(bills)
    assert list(session.dirty) == [bills[1]]
    session.commit()
    assert [(bill.id, bill.note, len(bill.fees)) for bill in bills] == [(1, "a", 1), (2, "sent", 1), (3, "a", 0)]


def test_a_new_row_with_a_key_is_still_inserted(session):
    session.add(stored(Memo, Memo(id=7)))
    session.commit()
    assert session.get(Memo, 7).id == 7


def test_a_lost_relationship_is_reported():
    bill = Bill(**COLUMNS, fees=[Fee(id=1)])
    assert list(result_changes(bill, stored(Bill, bill))) == ["result.fees is lost"]
    with pytest.raises(ValueError, match=r"result\.fees would be lost"):
        codec_of(Bill).check_result(bill, codec_of(Bill).encode(bill), stored(Bill, bill))


def test_a_row_is_not_read_as_another_table():
    bill = Bill(**COLUMNS)
    with pytest.raises(TypeError, match="a row of Bill would be read as Memo"):
        check_same_tables(bill, stored(Memo | Bill, bill))


@pytest.mark.parametrize(
    "parse",
    [
        lambda text: parse_input(model_of(list[Bill]), f"[{text}]".encode()).root[0],
        lambda text: codec_of(Bill).decode(Content(json=text)),
    ],
)
def test_the_rows_of_payloads_and_answers_are_validated(parse):
    assert parse(Bill(**COLUMNS).model_dump_json()).model_dump() == COLUMNS | {"note": "a!"}
    assert parse('{"due": "2030-01-02", "price": 1}').note == ""
    with pytest.raises((PermanentError, ValueError), match="due: Field required; price: Input should be greater"):
        parse('{"price": -1}')


class Envelope(SQLModel):
    model_config = {"extra": "allow"}
    hidden: Bill | None = Field(default=None, exclude=True)


@pytest.mark.parametrize(
    "wrap",
    [lambda row: row, lambda row: {"a": [row]}, lambda row: Page(bills=[row]), Found, lambda row: Envelope(extra=row)],
)
def test_a_committed_row_without_a_type_is_loaded_or_refused(session, wrap):
    session.add(bill := Bill(**COLUMNS))
    session.commit()
    assert b'"note": "a"' in encode(wrap(bill))[0]
    with session.begin():
        bill.note = "b"
    session.close()
    with pytest.raises(TypeError, match="refresh the row"):
        encode(wrap(bill))
    assert encode(Envelope(hidden=bill))[0] == b"{}"


def test_a_row_without_a_type_keeps_its_transaction_and_omits_deferred_columns(session):
    session.add(bill := Bill(**COLUMNS))
    session.flush()
    session.expire(bill, ["note"])
    assert json.loads(encode(bill)[0])["note"] == "a"
    session.commit()
    session.close()
    assert json.loads(encode(session.get(Bill, 1, options=[defer(Bill.note)]))[0]).keys() == COLUMNS.keys() - {"note"}
