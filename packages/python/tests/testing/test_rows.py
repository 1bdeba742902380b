"""Rows of SQLModel that lack columns."""

import pytest
from sqlmodel import Field, Session, SQLModel, create_engine

from agenthub import App


class Parcel(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    grams: int
    courier: str


def outcome_of(agenthub, handler, payload=None):
    (app := App()).handler("type:a")(handler)
    result = agenthub.run(app, "type:a", payload, check=False).result
    return result.error or result.text()


@pytest.fixture
def save():
    def save():
        engine = create_engine("sqlite://")
        SQLModel.metadata.create_all(engine)
        with Session(engine) as session:
            session.add(parcel := Parcel(grams=1, courier="Ann"))
            session.commit()
        engine.dispose()
        save.calls += 1
        return parcel

    save.calls = 0
    return save


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        ({"grams": 5, "courier": "Ann"}, "Ann has 5"),
        ({"grams": 5}, "invalid input: courier"),
        ({"grams": 5, "courier": None}, "invalid input: courier"),
        ({"grams": "heavy", "courier": "Ann"}, "invalid input: grams"),
    ],
)
def test_an_input_needs_whole_rows(agenthub, payload, expected):
    def handler(parcels: list[Parcel]):
        return f"{parcels[0].courier} has {parcels[0].grams}"

    assert expected in outcome_of(agenthub, handler, [payload])


def test_a_step_reports_a_row_without_columns(agenthub, caplog, save):
    def handler(task, job):
        job.step("save", save)
        return "saved"

    assert "refresh the row" in outcome_of(agenthub, handler)
    assert "refresh the row" in caplog.text


def test_a_result_without_columns_fails_without_a_retry(agenthub, save):
    assert "refresh the row" in outcome_of(agenthub, lambda task, job: save())
    assert save.calls == 1
