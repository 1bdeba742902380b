"""Checks the arguments of public calls, so that an error names the argument and the values that it takes."""

from collections.abc import Iterable
from typing import Any, TypeVar

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from agenthub.v1 import task_pb2

M = TypeVar("M", bound=Message)

MAX_UINT32 = 2**32 - 1
# What protobuf raises for a value that does not fit its field.
PROTOBUF_ERRORS = AttributeError, OverflowError, TypeError, ValueError

EXPECTED = {
    FieldDescriptor.CPPTYPE_STRING: "valid Unicode text",
    FieldDescriptor.CPPTYPE_BOOL: "True or False",
    FieldDescriptor.CPPTYPE_UINT32: f"an integer from 0 to {MAX_UINT32}",
    FieldDescriptor.CPPTYPE_UINT64: "an integer that is not negative",
    FieldDescriptor.CPPTYPE_INT64: "an integer",
}


class InvalidArgument(TypeError, ValueError):
    """An argument has the wrong type or value. Programs may catch it as either."""


def invalid(name: str, expected: str, value: object) -> InvalidArgument:
    return InvalidArgument(f"{name} must be {expected}, not {value!r}")


def message_of(kind: type[M], **arguments: Any) -> M:
    """Builds a protobuf message from arguments that have the names of its fields. Raises InvalidArgument."""
    try:
        return kind(**arguments)
    except PROTOBUF_ERRORS:
        for name, value in arguments.items():
            try:
                kind(**{name: value})
            except PROTOBUF_ERRORS:
                raise invalid(name, expected_for(kind, name), value) from None
        raise


def expected_for(kind: type[Message], name: str) -> str:
    """Describes the values of a field."""
    field = kind.DESCRIPTOR.fields_by_name[name]
    if not field.message_type:
        return EXPECTED.get(field.cpp_type, "a valid value")
    if field.message_type.GetOptions().map_entry:
        return "a dict whose keys and values are text"
    return f"a dict with the keys {', '.join(each.name for each in field.message_type.fields)}"


def checked_text(text: str, name: str) -> str:
    """Returns the text, which may be None if it is optional. Raises InvalidArgument if protobuf can't carry it."""
    try:
        task_pb2.Task(id=text)
    except PROTOBUF_ERRORS:
        raise invalid(name, "valid Unicode text", text) from None
    return text


def checked_name(text: str, name: str) -> str:
    """Like `checked_text`, for an argument that is required."""
    if not isinstance(text, str):
        raise invalid(name, "valid Unicode text", text)
    return checked_text(text, name)


def checked_texts(texts: Iterable[str] | None, name: str) -> list[str]:
    """The texts as a list. A single string is refused, because it would be split into letters."""
    if texts is None:
        return []
    if (isinstance(texts, str) and texts) or not isinstance(texts, Iterable):
        raise invalid(name, "a list of strings", texts)
    return [checked_text(text, f"{name}[{index}]") for index, text in enumerate(texts)]


def checked_count(count: int, name: str) -> int:
    """Returns the count. Raises InvalidArgument if it does not fit the protocol."""
    try:
        task_pb2.Task(cost=count)
    except PROTOBUF_ERRORS:
        raise invalid(name, EXPECTED[FieldDescriptor.CPPTYPE_UINT32], count) from None
    return count


def checked_seconds(seconds: float, name: str) -> float:
    """Returns the duration, which may be infinite. Raises InvalidArgument if it is no number."""
    if isinstance(seconds, str) or not hasattr(seconds, "__float__"):
        raise invalid(name, "a number of seconds", seconds)
    return seconds
