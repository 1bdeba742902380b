"""The types of the results of steps, and of answers."""

import datetime
import json
import sys
from collections.abc import AsyncIterator, Awaitable, Generator, Iterator
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from typing import Annotated, Any, Literal, NewType

import pytest
from pydantic import AfterValidator, BaseModel, Field, HttpUrl, PlainSerializer

from agenthub._steps.codecs import codec_of
from agenthub._steps.inference import result_type_of
from agenthub.v1.task_pb2 import Content


class Plan(BaseModel):
    euros: int = Field(alias="Euros")


@dataclass
class Point:
    x: int


PLAN = Plan(Euros=4)


@pytest.mark.parametrize(
    ("kind", "value", "expected"),
    [
        (None, None, None),
        (None, "", ""),
        (None, b"", b""),
        (None, (1, {2: Point(3)}), [1, {"2": {"x": 3}}]),
        (float, 1, 1.0),
        (bytes, b"\xff", b"\xff"),
        (Plan, PLAN, PLAN),
        (Plan, {"Euros": 4}, PLAN),
        (Plan | None, None, None),
        (list[Plan], [PLAN], [PLAN]),
        (Point, Point(1), Point(1)),
        (int | str, "1", "1"),
        (set[int], {1}, {1}),
        (dict[int, tuple[int, ...]], {1: (2,)}, {1: (2,)}),
        (datetime.date, datetime.date(2030, 1, 2), datetime.date(2030, 1, 2)),
        (Annotated[int, []], 1, 1),
        (NewType("Id", int), 1, 1),
    ],
)
def test_a_result_is_read_as_its_type(kind, value, expected):
    codec = codec_of(kind)
    decoded = codec.decode(content := codec.encode(value))
    assert (decoded, type(decoded)) == (expected, type(expected))
    if content:
        codec.check_result(value, content, decoded)


class Price(BaseModel):
    amount: Annotated[float, AfterValidator(lambda cents: cents / 100)]


class Offer(BaseModel):
    """Pydantic does not validate defaults, so their first validation changes their JSON."""

    discount: Decimal = 0
    url: HttpUrl = "https://shop.example"


class DatedPlan(Plan):
    day: str = "Monday"


@pytest.mark.parametrize(
    ("kind", "value", "converts"),
    [
        (Price, Price(amount=3990), True),
        (list[Price], [{"amount": 3990}], True),
        (Annotated[int, AfterValidator(lambda number: number + 1)], 1, True),
        (Plan, DatedPlan(Euros=4), False),
        (Offer, Offer(), False),
        (Price, '{"amount": 3990}', False),
        (list[Annotated[str, AfterValidator(str.strip)]], [" a "], False),
        (set[int], set(range(0, 800, 8)) - set(range(40, 800)), False),
        (dict[str, Any], {"at": (datetime.date(2030, 1, 2), 1.0)}, False),
        (Annotated[datetime.date, PlainSerializer(lambda day: f"{day}T00:00")], datetime.date(2030, 1, 2), False),
    ],
)
def test_a_codec_notices_a_result_that_changes_by_being_stored(kind, value, converts):
    codec = codec_of(kind)
    content = codec.encode(value)
    assert codec.converts(content, codec.decode_result(content)) is converts


@pytest.mark.parametrize(
    ("kind", "text", "expected"),
    [(str, "true", "true"), (bool, "true", True), (Literal["a", 1], "1", 1), (Plan, '{"Euros": 4}', PLAN)],
)
def test_a_text_answer_is_parsed_unless_the_type_takes_the_string(kind, text, expected):
    assert codec_of(kind).decode(Content(text=text)) == expected


@pytest.mark.parametrize(
    ("kind", "content", "message"),
    [
        (bool, Content(text="no"), "expected a JSON boolean"),
        (bool, Content(json="1"), "expected a JSON boolean"),
        (int, Content(json="true"), "expected a JSON integer"),
        (int, Content(json="1.5"), "expected a JSON integer"),
        (str, Content(data=b"a"), "not bytes"),
        (Literal["a", "b"], Content(text="c"), "expected 'a' or 'b'"),
        (Plan, Content(json="{}"), "^Euros: Field required$"),
    ],
)
def test_a_value_of_another_type_is_refused(kind, content, message):
    with pytest.raises(ValueError, match=message):
        codec_of(kind).decode(content)


def test_simple_answers_have_a_schema_without_pydantic(monkeypatch):
    monkeypatch.setitem(sys.modules, "pydantic", None)
    assert json.loads(codec_of(bool).schema()) == {"type": "boolean"}
    assert json.loads(codec_of(Literal["b", "a"]).schema()) == {"type": "string", "enum": ["b", "a"]}
    assert codec_of({}).schema() == "{}"
    with pytest.raises(TypeError, match="needs Pydantic 2"):
        codec_of(frozenset[complex])


def returning(annotation):
    def function(argument): ...

    function.__annotations__["return"] = annotation
    return function


@pytest.mark.parametrize(
    ("annotation", "expected"),
    [
        (Plan, Plan),
        ("list[Plan]", list[Plan]),
        (list["Plan"], list[Plan]),
        (Awaitable[Plan], Plan),
        (Generator[str, None, Plan], Plan),
        (dict[int, str], dict[int, str]),
        (dict[str, Any] | None, None),
        (Literal["Plan"], None),
        (Iterator[Plan], None),
        (AsyncIterator[Plan], None),
        ("Unknown", None),
        (None, None),
    ],
)
def test_the_return_annotation_is_the_default_type_if_its_values_need_a_conversion(annotation, expected):
    assert result_type_of(partial(returning(annotation), 1)) == expected
