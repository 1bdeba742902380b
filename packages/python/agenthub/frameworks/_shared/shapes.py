"""Knows which classes are data, and reads and writes their instances without running their validators."""

import base64
import dataclasses
import datetime
import decimal
import fractions
import functools
import ipaddress
import pathlib
import re
import sys
import types
import uuid
import zoneinfo
from collections import Counter, OrderedDict, UserDict, UserList, defaultdict, deque
from collections.abc import Callable
from typing import Any

CONTAINERS = list, dict, set, deque, tuple, frozenset
STANDARD = *CONTAINERS, Counter, OrderedDict, defaultdict, types.SimpleNamespace
# The flag of a class that is written in C, and so has data outside its attributes.
IMMUTABLE_TYPE = 1 << 8
TEXTUAL = (
    decimal.Decimal,
    fractions.Fraction,
    complex,
    uuid.UUID,
    pathlib.PurePath,
    zoneinfo.ZoneInfo,
    ipaddress.IPv4Address,
    ipaddress.IPv6Address,
)
# Those of clients, connections, and Pydantic's secrets.
RESOURCE_METHODS = "__exit__", "__aexit__", "get_secret_value"
UNSTORED_ATTRIBUTES = "__dict__", "__weakref__", "__orig_class__"
SECRET = re.compile(r"(token|(^_?|api_?|access_?|private_?|secret_?)key|secret|password|credentials?)$", re.IGNORECASE)

Conversion = tuple[Callable[[Any], Any], Callable[[Any], Any]]


@functools.lru_cache(maxsize=1024)
def conversion_of(kind: Any) -> Conversion | None:
    """For a class whose instances have no parts: the functions to JSON and back."""
    if kind in (bytes, bytearray):
        return lambda value: base64.b64encode(value).decode(), lambda text: kind(base64.b64decode(text))
    if kind is datetime.timedelta:
        return lambda value: [value.days, value.seconds, value.microseconds], lambda parts: kind(*parts)
    if kind is datetime.datetime:
        return lambda value: [value.isoformat(), getattr(value.tzinfo, "key", None)], datetime_of
    if kind in (datetime.date, datetime.time):
        return kind.isoformat, kind.fromisoformat
    if kind is float or issubclass(kind, TEXTUAL) or kind.__module__ == "pydantic.networks":
        return str, kind
    if issubclass(kind, str):
        return str.__str__, lambda text: str.__new__(kind, text)
    return None


def datetime_of(parts: list[str]) -> datetime.datetime:
    value = datetime.datetime.fromisoformat(parts[0])
    return value.astimezone(zoneinfo.ZoneInfo(parts[1])) if parts[1] else value


def is_record(kind: Any) -> bool:
    """Whether the class declares that it is data."""
    is_named_tuple = issubclass(kind, tuple) and hasattr(kind, "_fields")
    has_fields = hasattr(kind, "__pydantic_fields_set__") or hasattr(kind, "__attrs_attrs__")
    return kind in STANDARD or is_named_tuple or has_fields or dataclasses.is_dataclass(kind)


@functools.lru_cache(maxsize=1024)
def is_data(kind: Any) -> bool:
    """Whether instances are stored even if the option `state` does not name their field."""
    return is_copyable(kind) and (
        is_record(kind) or kind in (UserDict, UserList) or is_of_program(str(kind.__module__))
    )


@functools.lru_cache(maxsize=1024)
def is_plain(kind: Any) -> bool:
    """Whether instances may be data, wherever the class is installed."""
    is_resource = any(hasattr(kind, name) for name in RESOURCE_METHODS)
    return is_copyable(kind) and not is_resource and not is_of_runtime(str(kind.__module__))


def is_copyable(kind: Any) -> bool:
    is_native = any(base.__flags__ & IMMUTABLE_TYPE and base not in STANDARD for base in kind.__mro__[:-1])
    return not is_native and not hasattr(kind, "__del__")


def is_of_runtime(module: str) -> bool:
    package = module.partition(".")[0]
    return package in sys.stdlib_module_names or package == "agenthub"


@functools.cache
def is_of_program(module: str) -> bool:
    """Stored hashes and programs with `state=True` depend on this rule. Don't add uses.

    A program may be installed like a library, but only the program imports the SDK.
    """
    package = module.partition(".")[0]
    if is_of_runtime(module):
        return False
    if "-packages" not in (getattr(sys.modules.get(module), "__file__", None) or ""):
        return True
    sdk = sys.modules["agenthub"]
    exports = {id(sdk), *(id(each) for name, each in vars(sdk).items() if name in sdk.__all__ and callable(each))}
    modules = (each for name, each in sys.modules.copy().items() if name.partition(".")[0] == package)
    return any(id(value) in exports for each in modules for value in list(getattr(each, "__dict__", {}).values()))


@functools.lru_cache(maxsize=1024)
def slots_of(kind: Any) -> dict[str, Any]:
    members = (item for base in kind.__mro__ if base not in STANDARD for item in vars(base).items())
    return {name: each for name, each in members if isinstance(each, types.MemberDescriptorType)}


def attributes_of(value: Any) -> dict[str, Any]:
    kind: Any = type(value)
    attributes = dict(vars(value)) if kind.__dictoffset__ else {}
    for name, slot in slots_of(kind).items():
        try:
            attributes[name] = slot.__get__(value)
        except AttributeError:
            continue
    return {name: each for name, each in attributes.items() if name not in UNSTORED_ATTRIBUTES}


def set_attribute(value: Any, name: str, attribute: object) -> None:
    kind: Any = type(value)
    if slot := slots_of(kind).get(name):
        slot.__set__(value, attribute)
    else:
        vars(value)[name] = attribute


def container_of(kind: type) -> Any:
    """The standard class whose methods reach the items of an instance, or None."""
    return next((each for each in (OrderedDict, *CONTAINERS) if issubclass(kind, each)), None)


def set_items(value: Any, items: list[Any]) -> None:
    """The items of a dictionary are pairs."""
    container = container_of(type(value))
    container.clear(value)
    (container.extend if container in (list, deque) else container.update)(value, items)
