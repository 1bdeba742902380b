"""An input means the same whether it arrives before or after its wait."""

from datetime import datetime, timedelta
from decimal import Decimal
from typing import Annotated

import pytest
from pydantic import Field, StringConstraints
from replaying import value_of

from agenthub._base.errors import StepMisuse


@pytest.mark.parametrize(
    ("answer", "refused", "sent", "expected"),
    [
        ({"type": "boolean"}, "do not pay", "false", False),
        ({"type": "number", "exclusiveMinimum": 0}, -500, "5", 5),
        (float, "NaN", "1.5", 1.5),
        (list[bool], ["yes"], "[false]", [False]),
    ],
)
def test_early_inputs_are_checked_and_decoded(run, answer, refused, sent, expected):
    def handler(task, job):
        return [job.receive("one", answer=answer), *job.take_inputs("all", answer=answer)]

    inputs = [(name, value) for name in ("one", "all") for value in (refused, sent)]
    assert value_of(run(handler, early=inputs), "input", "input") == [expected, expected]


@pytest.mark.parametrize(
    ("answer", "refused", "sent", "expected"),
    [
        (Annotated[str, Field(pattern=r"^\w+$", max_length=4)], "Josefa", "José", "José"),
        (Annotated[str, StringConstraints(strip_whitespace=True, max_length=2)], "deu", " de ", "de"),
        (datetime, "soon", "2027-01-02", "2027-01-02 00:00:00"),
        (datetime, "2027-02-30", "2027-01-02T10:00", "2027-01-02 10:00:00"),
        (timedelta, "long", "01:00:00", "1:00:00"),
        (Decimal, "much", "1.50", "1.50"),
        (Annotated[set[int], Field(min_length=2)], [1, 1], [1, 1, 2], "{1, 2}"),
    ],
)
def test_pydantic_decides_where_its_schema_is_inexact(run, answer, refused, sent, expected):
    def handler(task, job):
        return [str(job.receive("one", answer=answer))]

    assert value_of(run(handler, early=[("one", refused), ("one", sent)]), "input") == [expected]


@pytest.mark.parametrize("method", ["receive", "take_inputs"])
def test_the_warning_about_a_refused_input_has_its_sender_but_not_its_value(run, caplog, method):
    def handler(task, job):
        return [str(getattr(job, method)("one", answer=dict[str, Annotated[Decimal, Field(le=100)]]))]

    [taken] = value_of(run(handler, early=[("one", {"euros": "54321"}), ("one", {"euros": "7"})]), "input")
    [warning] = {each for each in caplog.messages if "does not count" in each}
    assert "'one' from loopback at " in warning
    assert "(euros: less_than_equal)" in warning
    assert "54321" not in taken + warning.partition("the input")[2]


@pytest.mark.parametrize("method", ["ask", "receive", "take_inputs"])
@pytest.mark.parametrize(
    ("schema", "reason"),
    [
        ({"type": "bool"}, "#/type must be"),
        ({"properties": {"a": {"maximun": 1}}}, "#/properties/a/maximun is no keyword; did you mean maximum?"),
        ({"anyOf": [{"maximum": "1"}]}, "#/anyOf/0/maximum must be a number"),
    ],
)
def test_the_call_raises_a_wrong_schema(run, method, schema, reason):
    def handler(task, job):
        try:
            return getattr(job, method)("one", answer=schema)
        except StepMisuse as error:
            return [str(error)]

    assert reason in value_of(run(handler))[0]
