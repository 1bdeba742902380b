"""JSON values as JavaScript treats them, so that this route agrees with pages and with the TypeScript route. Pure."""

import json
import math
from collections.abc import Hashable, Mapping
from decimal import Decimal
from typing import Any, NoReturn

Fields = dict[str, Any]

ABSENT: Any = object()
"""Stands for a missing field, which differs from null. `defined` removes it."""

MAX_SAFE_INTEGER = 2**53 - 1
# JavaScript writes a smaller integer without an exponent.
MAX_PLAIN_NUMBER = 1e21


def parse(text: str) -> Any:
    """Like `JSON.parse`: rounds numbers, and refuses NaN. Raises ValueError, and RecursionError for deep nesting."""
    return json.loads(text, parse_int=rounded, parse_float=rounded, parse_constant=refuse)


def parse_exact(text: str) -> Any:
    """Like `parse`, but a number that a browser would round becomes a string."""
    return json.loads(text, parse_int=exact_integer, parse_float=exact_float, parse_constant=refuse)


def stringify(value: object) -> bytes:
    """Like `JSON.stringify`, in UTF-8. Half of a character is escaped."""
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
    return text.encode(errors="backslashreplace")


def refuse(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not JSON")


def rounded(text: str) -> float | None:
    if not math.isfinite(number := float(text)):
        return None
    return int(Decimal(repr(number))) if number.is_integer() and abs(number) < MAX_PLAIN_NUMBER else number


def exact_float(text: str) -> float | str | None:
    return rounded(text) if significant_digits(repr(float(text))) == significant_digits(text) else text


def significant_digits(number: str) -> str:
    return number.lower().partition("e")[0].replace(".", "").strip("-0")


def exact_integer(digits: str) -> int | str:
    return int(digits) if abs(float(digits)) <= MAX_SAFE_INTEGER else digits


def get(fields: object, name: str) -> Any:
    """The field of an object; ABSENT if it lacks the field, or is no object."""
    return fields.get(name, ABSENT) if isinstance(fields, dict) else ABSENT


def defined(fields: Mapping[str, Any]) -> Fields:
    """The object without its fields that are ABSENT."""
    return {name: value for name, value in fields.items() if value is not ABSENT}


def pick(fields: Fields, *names: str) -> Fields:
    """The named fields that the object has."""
    return {name: fields[name] for name in names if name in fields}


def is_truthy(value: object) -> bool:
    """An empty list or object counts as true."""
    return value is not ABSENT and (isinstance(value, list | dict) or bool(value))


def key_of(value: object) -> Hashable:
    """A key for sets, which is equal for values that `===` accepts. A list or an object equals nothing."""
    return object() if isinstance(value, list | dict) else (isinstance(value, bool), value)


def is_equal(first: object, second: object) -> bool:
    """Like `==`, but true differs from 1, and the depth has no limit."""
    pairs = [(first, second)]
    while pairs:
        one, other = pairs.pop()
        if one is other:
            continue
        if isinstance(one, dict) and isinstance(other, dict) and one.keys() == other.keys():
            pairs += ((value, other[name]) for name, value in one.items())
        elif isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
            pairs += zip(one, other, strict=True)
        elif key_of(one) != key_of(other):
            return False
    return True


def as_string(value: object) -> str:
    """Like `String`, for a value that should have been text."""
    if isinstance(value, str):
        return value
    if isinstance(value, list):
        return ",".join("" if item is None else as_string(item) for item in value)
    if isinstance(value, dict):
        return "[object Object]"
    return "undefined" if value is ABSENT else json.dumps(value)


def joined(text: str, delta: str) -> str:
    """Like `+`, but the two halves of a character become that character."""
    if "\ud800" <= text[-1:] <= "\udbff" and "\udc00" <= delta[:1] <= "\udfff":
        return text[:-1] + (text[-1] + delta[0]).encode("utf-16", "surrogatepass").decode("utf-16") + delta[1:]
    return text + delta


def delta_between(text: object, longer: object) -> str | None:
    """What `joined` must add to a text to give the longer one; None if there is no such delta."""
    if not isinstance(text, str) or not isinstance(longer, str):
        return None
    if longer.startswith(text):
        return longer[len(text) :]
    if len(longer) < len(text):
        return None
    second_half = chr(0xDC00 + ord(longer[len(text) - 1]) % 0x400)
    delta = second_half + longer[len(text) :]
    return delta if joined(text, delta) == longer else None
