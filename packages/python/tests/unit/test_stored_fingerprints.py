"""The hashes and keys of all adapters. Hashes include the names of this module, its classes and its variables."""

import enum
import io
import ipaddress
import queue
import threading
from collections import Counter, OrderedDict, UserDict, UserList, defaultdict, deque
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from functools import partial, reduce
from types import SimpleNamespace
from typing import NamedTuple
from uuid import UUID

import pydantic
import pytest
from golden import assert_golden

from agenthub.frameworks._keys import UniqueKeys
from agenthub.frameworks._shared import closures
from agenthub.frameworks._shared.budgets import Budget
from agenthub.frameworks._shared.fingerprints import Bindings, amounts_of, prompt_hash, subject_hash, subject_of
from agenthub.frameworks._shared.snapshots import Snapshot


@dataclass
class Customer:
    name: str = "Ann"
    user_id: int = 7
    friend: object = None


@dataclass(slots=True)
class Slotted:
    name: str = "Bob"


class Order(pydantic.BaseModel):
    item: str
    euros: int = 40


class Point(NamedTuple):
    x: int
    label: str


class Color(enum.Enum):
    RED = "red"


class Text(str):
    pass


class Service:
    def __init__(self):
        self.tenant, self.limit, self.calls = "shop", 3, ["first"]

    def tool(self):
        pass


class Finalized(Service):
    def __del__(self):
        pass


def enclosing(customer_id):
    def tool():
        return customer_id

    return tool


def with_empty_cell():
    tool = enclosing(None)
    del tool.__closure__[0].cell_contents
    return tool


def with_defaults(customer="Ann", *, order=17):
    pass


def nested(wrap, depth):
    return reduce(lambda inner, _: wrap(inner), range(depth), "core")


def cyclic():
    items = ["tea"]
    items.append(items)
    return items


def cases(values):
    return pytest.mark.parametrize("value", list(values.values()), ids=list(values))


VALUES = {
    "scalars": [None, True, 7, 2.5, "Grüße 😀 \ud800"],
    "not finite": [float("inf"), float("nan")],
    "clock readings": "2026-03-04T05:06:07.089, 2026-03-04 05:06:07, 5:06:07 PM, 1772600767.089",
    "appointments and ids": "2026-03-04 at 17:30, order 1772600767",
    "bytes": [b"\x00\xff", bytearray(b"tea")],
    "times": [datetime(2026, 3, 4, 5, 6, 7, tzinfo=UTC), date(2026, 3, 4), time(5, 6), timedelta(1, 2, 3)],
    "textual": [Decimal("1.50"), Fraction(1, 3), 1j, UUID(int=7), ipaddress.ip_address("192.0.2.1"), Text("tea")],
    "url": pydantic.AnyUrl("https://example.com/"),
    "enum": Color.RED,
    "dictionaries": [{"b": 1, "a": 2}, {1: "one"}, {"$": "tag"}],
    "containers": [(1, "a"), {"b", "a"}, frozenset([2, 1]), deque([1], 3)],
    "collections": [Counter("aab"), OrderedDict(b=1, a=2), UserDict(a=1), UserList([1])],
    "factories": [defaultdict(list, a=[1]), defaultdict(with_defaults)],
    "records": [Customer(), Slotted(), Point(1, "a"), SimpleNamespace(a=1)],
    "model": Order(item="tea"),
    "object of the program": Service(),
    "no data": [threading.Event(), Finalized(), with_defaults, queue.Queue(), io.BytesIO(), memoryview(b"tea")],
    "cycle": cyclic(),
}

NAMES = """
    name user_id _private base_url baseUrl work_dir request_id traceId run_id span_id correlation_id
    token key api_key accessKey private_key secret_key secret password credential credentials monkey
    created_at seat now t0 ts time timestamp timeout started deadline elapsed expires wait_s wait_ms wait_ns
    attempt attempts retries seed pid port report cache caches cached memo log logs count counts counter counters
    hits misses metrics stats discount
"""

FIELDS = {
    "names of texts": dict.fromkeys(NAMES.split(), "a"),
    "names of numbers": dict.fromkeys(NAMES.split(), 1),
    "types": {"id": UUID(int=7), "other": UUID(int=8), "on": True, "rate": 0.5, "euros": Decimal(4), 3: "three"},
    "dictionary": {"user": {"id": 7, "name": "Ann", "city": "Rome", "age": 30}},
    "records": {"customer": Customer(friend=Customer("Bob", 8, Customer("Cy", 9))), "order": Order(item="tea")},
    "other objects": {"service": Service(), "namespace": SimpleNamespace(name="Ann", age=30)},
    "lists": {"a": ["tea", UUID(int=7), {"euros": 4}, [[1]]], "b": (2,), "c": {3}, "d": frozenset([4])},
    "long lists": {"counted": [1] + [None] * 999, "ignored": [1] + [None] * 1000},
}

FUNCTIONS = {
    "identifier": UUID(int=7),
    "defaults": with_defaults,
    "method": Service().tool,
    "partial": partial(enclosing("Ann"), "Bob", order_id=17),
    "empty cell": with_empty_cell(),
    "enclosed text": enclosing("Änn at 05:06:07"),
    "enclosed number": enclosing(7),
    "enclosed tuple": enclosing(("Ann", (7,), 2.5)),
    "enclosed list": enclosing(["Ann"]),
    "enclosed dictionary": enclosing({"name": "Ann", "cart": ["tea"]}),
    "enclosed record": enclosing(Customer()),
    "enclosed client": enclosing(threading.Event()),
    "enclosed function": nested(enclosing, 2),
    "too deep": nested(enclosing, 6),
    "too many parts": enclosing(tuple(range(70))),
}


@cases(VALUES | {"too deep": nested(lambda inner: [inner], 60)})
def test_prompt(request, value):
    assert_golden(request, prompt_hash(value))


@cases(VALUES | {"too large": list(range(5001))})
def test_field_of_deps(request, value):
    assert_golden(request, Snapshot({"field": value}, lambda _: False).texts["field"])


@cases(FIELDS)
def test_subject_of_deps(request, value):
    assert_golden(request, [" ".join(subject_of(value, Budget())), " ".join(amounts_of(value, Budget()))])


@cases(FUNCTIONS)
def test_tool(request, value):
    hashes = {"bindings": Bindings().hash_of(value), "subject": subject_hash(["name=Ann"], [value], Budget())}
    assert_golden(request, hashes | closures.hashes_of([value]))


@cases({"plain": "call_1", "empty": "", "number sign": "call#2", "longest": "x" * 240, "too long": "ü" * 121})
def test_repeated_call_id(request, value):
    keys = UniqueKeys()
    assert_golden(request, [keys.next(value), keys.next(value)])
