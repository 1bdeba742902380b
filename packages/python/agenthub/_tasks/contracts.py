"""The types of a mailbox, which its worker and its callers share."""

import json
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any, Generic, TypeVar, overload

from agenthub._base.arguments import checked_name
from agenthub._base.errors import InvalidResultError
from agenthub._payloads.members import has_instances
from agenthub._payloads.round_trip import (
    CONVERTED_HEADER,
    readable_unset,
    second_conversion,
    validated_paths,
    wrong_class,
)
from agenthub._payloads.schemas import Schema, check_unions, json_schema_of, model_of, parse, readings_of, schema_text
from agenthub._payloads.unset import Unset, encode_sent, listed_in
from agenthub._tasks.messages import SUCCESSES, Result, TaskFailedError

In = TypeVar("In")
Out = TypeVar("Out")

Validate = Callable[[Result], Result]


class Contract(Generic[In, Out]):
    """A mailbox with the types of its payload and its result. Pass it in place of the mailbox's name.

    `input` and `output` are those of `Hub.work`. The task is sent exactly as with the name, so the other side needs no
    contract. Type checkers infer only classes; for a union, annotate the variable as `Contract[A | B, C]`.
    """

    @overload
    def __init__(self, mailbox: str, *, input: type[In], output: type[Out]) -> None: ...

    @overload
    def __init__(self: "Contract[In, Any]", mailbox: str, *, input: type[In], output: object = None) -> None: ...

    @overload
    def __init__(self: "Contract[Any, Out]", mailbox: str, *, input: object = None, output: type[Out]) -> None: ...

    @overload
    def __init__(self: "Contract[Any, Any]", mailbox: str, *, input: object = None, output: object = None) -> None: ...

    def __init__(self, mailbox: str, *, input: object = None, output: object = None) -> None:
        if not checked_name(mailbox, "mailbox"):
            raise ValueError("a contract needs a mailbox, such as type:summarize")
        schema_text(input, "input")
        schema_text(output, "output")
        self.mailbox = mailbox
        self.input: Schema | None = input
        self.output: Schema | None = output
        self._input_model, self._output_model = model_of(input), model_of(output)
        if self._output_model:
            check_unions(output, "output")

    def __repr__(self) -> str:
        return f"Contract({self.mailbox!r}, input={self.input!r}, output={self.output!r})"


class TypedResult(Result, Generic[Out]):
    """The result of a task whose contract has an output type."""

    _value: Out

    @property
    def value(self) -> Out:
        """The validated payload. Raises TaskFailedError if the task has not succeeded."""
        if self.fields.outcome not in SUCCESSES:
            raise TaskFailedError(self)
        return self._value

    def __reduce__(self) -> tuple[Any, ...]:
        return *super().__reduce__(), {name: value for name, value in vars(self).items() if name == "_value"}

    def __setstate__(self, state: dict[str, Any]) -> None:
        # Otherwise `__getattr__` would find the method of the protobuf message.
        vars(self).update(state)


Target = str | Contract[Any, Any]


def mailbox_of(target: Target) -> str:
    return target.mailbox if isinstance(target, Contract) else target


def validator_of(target: Target) -> Validate | None:
    """The function that makes a `TypedResult` of a result. It may block, and raises InvalidResultError."""
    model = target._output_model if isinstance(target, Contract) else None  # noqa: SLF001 - not public.
    return partial(typed_result, target, model) if model else None  # type: ignore[arg-type]


def typed_result(contract: Contract[Any, Out], model: Any, result: Result) -> TypedResult[Out]:
    typed: TypedResult[Out] = TypedResult(result.fields, result._link)  # noqa: SLF001 - a copy.
    if result.fields.outcome not in SUCCESSES:
        return typed
    with result.open() as reader:
        payload = reader.read()
    readings, headers = readings_of(payload, result.content_type), result.fields.headers
    try:
        parsed = parse(model, readings, listed_in(headers, payload), allows_incomplete=True)
        if CONVERTED_HEADER in headers and (problem := second_conversion(model, payload)):
            raise ValueError(problem)
    except ValueError as error:
        raise InvalidResultError(
            f"the result of task {result.task_id} does not match the contract of {contract.mailbox}: {error}"
        ) from None
    typed._value = parsed if model is contract.output else parsed.root  # noqa: SLF001 - not public.
    return typed


def encode_payload(target: Target, value: object) -> tuple[bytes, str, Unset]:
    """Like `encode_sent`. Raises TypeError if the worker of a contract would misread an instance in the value."""
    payload, content_type, unset = encode_sent(value, "payload")
    model = target._input_model if isinstance(target, Contract) else None  # noqa: SLF001 - not public.
    if not model or content_type != "application/json" or not has_instances(value):
        return payload, content_type, unset
    validated = set(validated_paths(value, json.loads(payload)))
    if problem := wrong_class(model, value, payload) or (validated and second_conversion(model, payload, validated)):
        raise TypeError(f"invalid payload for {mailbox_of(target)}: {problem}")
    return payload, content_type, readable_unset(model, value, payload, unset)


def check_readable(contract: Contract[Any, Any]) -> None:
    """Raises TypeError if a worker would write a field under a name that its callers don't read."""
    if not validator_of(contract):
        return
    read, written = (set(property_names(json_schema_of(contract.output, side))) for side in ("input", "output"))
    if read - written and written - read:
        raise TypeError(
            f"the output of {contract.mailbox} writes {min(written - read)!r} but reads {min(read - written)!r}: "
            "give each field one `alias` for both directions"
        )


def property_names(schema: object) -> Iterator[str]:
    if isinstance(schema, Mapping):
        for definition in (schema, *schema.get("$defs", {}).values()):
            yield from definition.get("properties", ())
