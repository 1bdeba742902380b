"""Reads the input, the output and the optional job from the signature of a handler."""

import contextlib
import inspect
import types
import typing
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from inspect import Parameter
from typing import Any

from agenthub._payloads.schemas import SchemaName, is_json, is_model, is_type, schema_text
from agenthub._payloads.upload import Upload
from agenthub._steps.inference import result_within
from agenthub._tasks.messages import Payload, Task
from agenthub._workers.job import Job

POSITIONAL = Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD
UNTYPED = Parameter.empty, Any, object
EXPECTED = "it must take the input, and may take the job as its second parameter"


@dataclass(frozen=True)
class Signature:
    """How to call a handler."""

    read: Callable[[Any], object]
    """Converts what `Hub.work` passes to the first argument."""
    takes_job: bool
    input: Any
    """The type that Pydantic validates, or None."""
    output: Any
    """Like `input`, for the result."""

    @property
    def takes_plain_payload(self) -> bool:
        """Whether the input is text or bytes."""
        return self.read is not unchanged

    def with_schemas(self, input: Any, output: Any) -> "Signature":
        """With the schemas of a contract. A type replaces the annotation; a JSON Schema only describes an untyped side."""
        return replace(
            self,
            read=unchanged if is_type(input) else self.read,
            input=input if is_type(input) or self.input is None else self.input,
            output=output if is_type(output) or self.output is None else self.output,
        )


def signature_of(function: Callable[..., object], local_names: Mapping[str, Any]) -> Signature:
    """`local_names` is the scope of the definition, for annotations in quotes. Raises TypeError with the mistake."""
    try:
        signature = inspect.signature(function)
    except NameError as error:  # Python 3.14 evaluates annotations at this point.
        raise TypeError(f"an annotation is undefined: {error}") from None
    positional = [each for each in signature.parameters.values() if each.kind in POSITIONAL]
    if not positional:
        raise TypeError(EXPECTED)
    global_names = getattr(inspect.unwrap(function), "__globals__", {})

    def resolve(annotation: Any) -> Any:
        return resolved(annotation, global_names, local_names)

    takes_job = len(positional) > 1 and is_job(positional[1], resolve)
    try:
        signature.bind(*positional[: 2 if takes_job else 1])
    except TypeError as error:
        raise TypeError(f"{EXPECTED}; {error}") from None
    taken = resolve(positional[0].annotation)
    if taken is Job or (taken is Parameter.empty and positional[0].name == "job"):
        raise TypeError(f"{EXPECTED}; its first parameter is the job")
    returned = result_within(resolve(signature.return_annotation), function)
    read = plain_reader(taken)
    return Signature(
        read=read or unchanged,
        takes_job=takes_job,
        input=None if read else validated(taken, "input"),
        output=None
        if inspect.isasyncgenfunction(function) or is_sent_as_is(returned)
        else validated(returned, "output"),
    )


def resolved(annotation: Any, global_names: dict[str, Any], local_names: Mapping[str, Any]) -> Any:
    holder = types.SimpleNamespace(__annotations__={"value": annotation})
    try:
        return typing.get_type_hints(holder, global_names, local_names, include_extras=True)["value"]
    except (AttributeError, NameError, SyntaxError, TypeError) as error:
        raise TypeError(
            f"the annotation {annotation!r} can't be resolved: {error}; define or import the type before the handler"
        ) from None


def is_job(parameter: Parameter, resolve: Callable[[Any], Any]) -> bool:
    # The name comes first, because `Job` may be imported only for type checkers.
    if parameter.name == "job":
        return True
    if parameter.annotation is parameter.empty:
        return parameter.default is parameter.empty
    return Job in members_of(resolve(parameter.annotation))


def members_of(annotation: Any) -> tuple[Any, ...]:
    is_union = typing.get_origin(annotation) in (typing.Union, types.UnionType)
    return typing.get_args(annotation) if is_union else (annotation,)


def plain_reader(annotation: Any) -> Callable[[Task], object] | None:
    """The conversion of a task to the annotated type, or None if the type needs validation."""
    if annotation is str:
        return text_of
    if annotation == str | None:
        return optional_text_of
    if annotation is bytes:
        return lambda task: task.payload
    return unchanged if annotation in (*UNTYPED, *Task.__mro__) else None


def unchanged(value: object) -> object:
    return value


def text_of(task: Task) -> str:
    """The payload as text. A client that sends only JSON sends text as a JSON string."""
    if is_json(task.content_type):
        with contextlib.suppress(ValueError):
            if isinstance(value := task.json(), str):
                return value
    return task.text()


def optional_text_of(task: Task) -> str | None:
    if is_json(task.content_type):
        return None if task.payload.strip() in (b"", b"null") else text_of(task)
    return task.text() if task.payload or task.content_type else None


def is_sent_as_is(annotation: Any) -> bool:
    """Whether a result of this type may be something other than JSON, so that no JSON Schema describes it."""
    members = [each for each in members_of(annotation) if each not in (None, types.NoneType)]
    if any(each in UNTYPED or is_subclass(each, (bytes, Payload, Upload)) for each in members):
        return True
    return all(each is str for each in members)


def is_subclass(annotation: Any, classes: tuple[type, ...]) -> bool:
    return isinstance(annotation, type) and issubclass(annotation, classes)


def validated(annotation: Any, name: SchemaName) -> Any:
    """Returns the annotation. Raises TypeError unless Pydantic can validate and describe it."""
    if not is_type(annotation):
        raise TypeError(f"its {name} must be annotated with a type, not {annotation!r}")
    if not is_model(annotation):
        try:
            import pydantic  # noqa: F401
        except ImportError:
            raise TypeError(
                f"its {name} type {inspect.formatannotation(annotation)} needs Pydantic 2: "
                "run `pip install pydantic`, or use `str`, `bytes` or no annotation"
            ) from None
    schema_text(annotation, name)
    return annotation
