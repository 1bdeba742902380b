"""What the recommended defaults change for the rows of SQLModel."""

import pytest
from sqlmodel import Field, Session, SQLModel, create_engine

from agenthub import App


class Parcel(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    grams: int
    courier: str


def outcome_of(agenthub, handler, defaults, payload=None):
    (app := App()).handler("type:a", defaults=defaults)(handler)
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
    ("defaults", "payload", "expected"),
    [
        (None, {"grams": 5}, "Ann has 5"),
        (None, {"grams": 5, "courier": None}, "Ann has 5"),
        (None, {"grams": "heavy"}, "invalid input: grams"),
        ("0.5", {"grams": 5}, "invalid input: courier"),
    ],
)
def test_a_handler_may_complete_its_input(agenthub, defaults, payload, expected):
    def handler(parcels: list[Parcel]):
        parcels[0].courier = "Ann"
        return f"{parcels[0].courier} has {parcels[0].grams}"

    assert expected in outcome_of(agenthub, handler, defaults, [payload])


@pytest.mark.parametrize(("defaults", "expected"), [(None, "saved"), ("0.5", "refresh the row")])
def test_a_step_reports_a_row_without_columns(agenthub, caplog, save, defaults, expected):
    def handler(task, job):
        job.step("save", save)
        return "saved"

    assert expected in outcome_of(agenthub, handler, defaults)
    assert "refresh the row" in caplog.text


def test_a_result_without_columns_fails_without_a_retry(agenthub, save):
    assert "refresh the row" in outcome_of(agenthub, lambda task, job: save(), None)
    assert save.calls == 1
