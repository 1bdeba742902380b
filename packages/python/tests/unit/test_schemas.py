import datetime
import json
from dataclasses import dataclass
from typing import Annotated, Any, Protocol

import pytest
from pydantic import BaseModel, ConfigDict, Field, RootModel, SecretStr, computed_field

from agenthub import Message, PermanentError, Result, Task
from agenthub._base.errors import InvalidOutput
from agenthub._payloads.schemas import dump_output, model_of, parse_input, schema_text
from agenthub._workers.handling import typed


class Booking(BaseModel):
    model_config = ConfigDict(strict=True, extra="forbid")
    day: datetime.date
    seats: dict[str, int] = {}


class Report(BaseModel):
    model_config = ConfigDict(populate_by_name=True)
    word_count: int = Field(alias="wordCount")
    score: float = Field(0, serialization_alias="rating")
    key: SecretStr | None = None

    @computed_field
    def pages(self) -> int:
        return self.word_count // 300


def input_error(model, payload):
    with pytest.raises(PermanentError) as raised:
        parse_input(model, payload)
    return str(raised.value)


def test_input_is_validated_as_json_so_that_a_strict_model_takes_dates():
    assert parse_input(Booking, b'{"day": "2026-05-01"}').day == datetime.date(2026, 5, 1)


def test_an_empty_payload_is_null():
    assert parse_input(RootModel[int | None], b"").root is None
    assert input_error(Booking, b"") == "invalid input: Input should be an object"


def test_a_byte_order_mark_is_skipped():
    assert parse_input(RootModel[int], "7".encode("utf-8-sig")).root == 7


def test_an_input_error_names_each_field_without_its_value():
    assert input_error(Booking, b'{"seats": {"row a": "secret"}}') == (
        'invalid input: day: Field required; seats["row a"]: Input should be a valid integer'
    )


@pytest.mark.parametrize("payload", [b"\xff", b"[" * 100_000, b'{"day": }'], ids=["binary", "deep", "malformed"])
def test_a_payload_that_is_not_json_is_invalid_input(payload):
    assert input_error(Booking, payload).startswith("invalid input: Invalid JSON")


def test_an_input_error_has_a_bounded_length():
    error = input_error(Booking, json.dumps({"k" * 5000 + str(n): n for n in range(99)}).encode())
    assert error.endswith("; and 90 more")
    assert len(error) < 4000


def test_the_output_has_the_keys_of_the_output_schema():
    dumped = json.loads(dump_output(Report, {"word_count": 600}))
    assert dumped == {"wordCount": 600, "rating": 0, "key": None, "pages": 2}
    assert dumped.keys() == json.loads(schema_text(Report, "output"))["properties"].keys()
    assert list(json.loads(schema_text(Report, "input"))["properties"]) == ["wordCount", "score", "key"]


@pytest.mark.parametrize(
    ("result", "message"),
    [
        (None, "Input should be a valid dictionary"),
        ({"wordCount": 1, "score": float("nan")}, "rating: nan is not a finite number"),
        ({"wordCount": 1, "key": "secret"}, "key: a secret would arrive as asterisks"),
    ],
)
def test_a_result_that_is_invalid_or_would_lose_content_is_invalid_output(result, message):
    with pytest.raises(InvalidOutput, match=f"^invalid output: {message}"):
        dump_output(Report, result)


class User(BaseModel):
    name: str


class StoredUser(User):
    password_hash: str


class Team(BaseModel):
    members: list[User]


@dataclass
class Guest:
    name: str


@dataclass
class StoredGuest(Guest):
    password_hash: str


ANN = StoredUser(name="ann", password_hash="made-up")


@pytest.mark.parametrize(
    ("schema", "result", "expected"),
    [
        (User, ANN, {"name": "ann"}),
        (User | None, ANN, {"name": "ann"}),
        (list[User], [ANN], [{"name": "ann"}]),
        (Team, Team(members=[ANN]), {"members": [{"name": "ann"}]}),
        (Guest, StoredGuest("ann", "made-up"), {"name": "ann"}),
    ],
)
def test_the_output_lacks_the_additional_fields_of_a_subclass(schema, result, expected):
    assert json.loads(dump_output(model_of(schema), result)) == expected


def test_the_fields_of_a_returned_data_class_are_validated():
    with pytest.raises(InvalidOutput, match="name: Input should be a valid string"):
        dump_output(model_of(Guest), Guest(7))


class HasId(Protocol):
    id: str


@pytest.mark.parametrize(
    ("annotation", "input", "warns"),
    [
        *((each, None, True) for each in (User, Guest, str, list[str], User | None, "User", "LocalModel")),
        *(
            (each, None, False)
            for each in (Task, Result, Message, "Message", Annotated[Message, 1], Message | User, Any, HasId)
        ),
        (User, {"type": "object"}, True),
        (User, User, False),
    ],
)
def test_a_handler_that_expects_a_value_but_gets_the_task_is_warned_about(annotation, input, warns, caplog):
    def greet(user: annotation, job): ...

    typed(greet, input, None)
    assert ("the handler greet expects `user: " in caplog.text) == warns
