import dataclasses
import datetime
import enum
import json
import random
import uuid
from collections import namedtuple
from decimal import Decimal
from pathlib import PurePosixPath
from types import MappingProxyType
from typing import Any

import numpy
import pydantic
import pytest
from pydantic import AliasChoices, BaseModel, ConfigDict, Field, RootModel, SecretStr
from pydantic.alias_generators import to_camel

from agenthub import task

NAN = float("nan")


class Color(enum.Enum):
    RED = "red"


@dataclasses.dataclass
class Box:
    content: object


class Anything(BaseModel):
    content: Any


class Aliased(BaseModel):
    user_id: int = Field(alias="userId")


class InputAlias(BaseModel):
    user_id: int = Field(validation_alias=AliasChoices("uid", "userId"))


class OutputAlias(BaseModel):
    user_id: int = Field(serialization_alias="userId")


class DumpedByAlias(OutputAlias):
    model_config = ConfigDict(serialize_by_alias=True)


class EitherName(Aliased):
    model_config = ConfigDict(populate_by_name=True)


class Nested(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel)
    all_users: list[Aliased]
    by_number: dict[int, InputAlias]


@pydantic.dataclasses.dataclass
class AliasedDataClass:
    user_id: int = Field(alias="userId")


class Login(BaseModel):
    password: SecretStr


def cyclic():
    items = []
    items.append({"again": items})
    return items


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (datetime.datetime(2027, 1, 2, 3, 4, tzinfo=datetime.UTC), "2027-01-02T03:04:00+00:00"),
        (datetime.date(2027, 1, 2), "2027-01-02"),
        (datetime.time(3, 4), "03:04:00"),
        (uuid.UUID(int=1), "00000000-0000-0000-0000-000000000001"),
        (Color.RED, "red"),
        (Decimal("0.10000000000000000001"), "0.10000000000000000001"),
        (PurePosixPath("a/b"), "a/b"),
        (2**70, 2**70),
        ("a\ud83d", "a\ud83d"),
        ({Color.RED: 1, datetime.date(2027, 1, 2): 2}, {"red": 1, "2027-01-02": 2}),
        (MappingProxyType({"a": 1}), {"a": 1}),
        (numpy.ones((1, 2), "float32"), [[1, 1]]),
        (numpy.array(["2027-01-02"], "datetime64[ns]"), ["2027-01-02T00:00:00.000000000"]),
    ],
    ids=ascii,
)
def test_everyday_values_are_encoded_inside_data_classes_and_dicts(value, expected):
    assert json.loads(task("to", {"box": Box([value])}).payload) == {"box": {"content": [expected]}}


@pytest.mark.parametrize(
    ("value", "path", "reason"),
    [
        ({"items": [{}, {}, {"score": NAN}]}, "payload.items[2].score", "nan is not a finite number"),
        ([0.5, float("inf")], "payload[1]", "inf is not a finite number"),
        (Box(Decimal("NaN")), "payload.content", "NaN is not a finite number"),
        (numpy.array([1, NAN]), "payload[1]", "nan"),
        (numpy.array([1], "timedelta64[ns]"), "payload", "timedelta64"),
        ({"a b": b"\x89"}, 'payload["a b"]', "unsupported type bytes"),
        ({"tags": {"a"}}, "payload.tags", "unsupported type set"),
        ({"error": ValueError("no")}, "payload.error", "unsupported type ValueError"),
        ([Box], "payload[0]", "Box is a class"),
        ({"counts": {1: "a", "1": "b"}}, "payload.counts", "two keys are both written as '1'"),
        ({(1, 2): "a"}, "payload", "key (1, 2) is not a scalar"),
        (cyclic(), "payload[0].again", "circular reference"),
        ("a\ud83d", "payload", "lone surrogate at index 1"),
        (Anything(content=[NAN]), "payload.content[0]", "nan is not a finite number"),
        (Anything(content={1: "a", "1": "b"}), "payload.content", "two keys"),
        ([Anything(content=object())], "payload[0]", "Unable to serialize"),
        (Login(password="secret"), "payload.password", "asterisks"),
    ],
    ids=ascii,
)
def test_a_value_that_would_lose_content_is_refused_with_its_path(value, path, reason):
    with pytest.raises(TypeError) as raised:
        task("to", value)
    assert str(raised.value).startswith(f"{path} is not ")
    assert reason in str(raised.value)


@pytest.mark.parametrize(
    "model",
    [
        Aliased(userId=7),
        InputAlias(uid=7),
        OutputAlias(user_id=7),
        DumpedByAlias(user_id=7),
        EitherName(user_id=7),
        Nested(allUsers=[Aliased(userId=7)], byNumber={1: InputAlias(uid=8)}),
        RootModel[list[Aliased]]([Aliased(userId=7)]),
        AliasedDataClass(userId=7),
    ],
    ids=repr,
)
def test_pydantic_aliases_round_trip(model):
    assert pydantic.TypeAdapter(type(model)).validate_json(task("to", model).payload) == model


@pytest.mark.parametrize("model", [OutputAlias(user_id=7), EitherName(user_id=7)], ids=repr)
def test_a_model_that_accepts_its_field_names_is_sent_with_them(model):
    assert task("to", model).payload == b'{"user_id": 7}'


def test_values_that_the_json_module_takes_are_encoded_as_it_does():
    generator = random.Random(1)
    shared = ["twice"]
    leaves = [None, True, 0, -(2**65), 0.1, -0.0, "", "é\u2028😀", shared, namedtuple("Point", "x y")(1, 2)]

    def value(depth):
        size = generator.randrange(4)
        match generator.randrange(3) if depth else 0:
            case 0:
                return generator.choice(leaves)
            case 1:
                return [value(depth - 1) for _ in range(size)]
        return {key: value(depth - 1) for key in generator.sample(["a", "é", 2, 0.5, True, None], size)}

    for _ in range(500):
        payload = [value(4)]
        assert task("to", payload).payload == json.dumps(payload).encode()


@pytest.mark.parametrize(
    ("mailbox", "fields", "named"),
    [
        ("a\ud83d", {}, "mailbox"),
        ("to", {"id": "a\ud83d"}, "id="),
        ("to", {"headers": {"tenant": "a\ud83d"}}, r"headers\['tenant'\]"),
        ("to", {"headers": {"tenant": 7}}, r"headers\['tenant'\]"),
        ("to", {"headers": {"tenant": None}}, "headers"),
        ("to", {"headers": {7: "a"}}, "the name 7"),
        ("to", {"delay_s": float("inf")}, "delay_s=inf"),
    ],
    ids=ascii,
)
def test_an_invalid_field_is_refused_by_name(mailbox, fields, named):
    with pytest.raises(ValueError, match=named):
        task(mailbox, **fields)


def test_a_short_time_limit_is_not_rounded_to_no_limit():
    assert task("to", ttl_s=0.0001).ttl_ms == 1
