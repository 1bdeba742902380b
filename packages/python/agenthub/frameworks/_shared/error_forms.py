"""Describes an exception as JSON, and rebuilds it. Fallbacks and retries decide by its class and its attributes."""

import contextlib
import json
import sys
from collections.abc import Callable, Mapping
from typing import Any

from agenthub._steps.classes import DERIVED, class_id, class_with_id
from agenthub._steps.stand_ins import derived_class
from agenthub._tasks.messages import Result
from agenthub._tasks.step_errors import StepError
from agenthub._workers.steps.outcomes import shortened
from agenthub.frameworks._shared import shapes
from agenthub.frameworks._shared.values import TAG, Dumper, Loader
from agenthub.v1 import task_pb2

# Other headers may be cookies.
HEADERS = "retry-after", "retry-after-ms", "x-should-retry", "content-type"
MAX_CAUSES = 2
ORIGINAL = "_agenthub_original"
VALIDATION_ERROR = "pydantic_core._pydantic_core.ValidationError"

Description = dict[str, Any]


class AttributeDumper(Dumper):
    """Omits what may hold credentials: the program's objects, and the headers, query and body of a request."""

    def dump(self, value: Any, path: str = "") -> Any:
        is_headers = path.lower().endswith("headers'") and isinstance(value, Mapping)
        return super().dump(safe_headers(value) if is_headers else value, path)

    def enters(self, value: Any, path: str) -> bool:
        return shapes.is_record(type(value)) and super().enters(value, path)

    def opaque(self, value: Any, path: str) -> Any:
        kind = type(value)
        if kind is Result:
            return {TAG: "result", "value": self.dump(value.fields.SerializeToString(deterministic=True))}
        package = kind.__module__.partition(".")[0]
        if not package.startswith("httpx") or kind.__name__ not in ("Request", "Response"):
            return super().opaque(value, path)
        stored: Description = {TAG: "http", "package": package}
        # The library raises for a missing request, and for a body that was not read.
        with contextlib.suppress(RuntimeError):
            request = value if kind.__name__ == "Request" else value.request
            stored["request"] = [request.method, str(request.url.copy_with(query=None, userinfo=b""))]
        if kind.__name__ == "Response":
            stored["response"] = {"status_code": value.status_code, "headers": safe_headers(value.headers)}
            with contextlib.suppress(RuntimeError):
                stored["response"]["content"] = value.text
        return stored


class AttributeLoader(Loader):
    def load(self, stored: Any, path: str = "") -> Any:
        if isinstance(stored, dict) and stored.get(TAG) == "result":
            return Result(task_pb2.Result.FromString(self.load(stored["value"])))
        if not (isinstance(stored, dict) and stored.get(TAG) == "http" and stored["package"].startswith("httpx")):
            return super().load(stored, path)
        httpx = sys.modules[stored["package"]]
        request = httpx.Request(*stored["request"]) if "request" in stored else None
        return httpx.Response(**stored["response"], request=request) if "response" in stored else request


def safe_headers(headers: Mapping[Any, Any]) -> dict[str, Any]:
    return {name: value for name, value in headers.items() if str(name).lower() in HEADERS}


def original_of(error: BaseException) -> BaseException:
    """The exception from which `also_step_error` has made this one."""
    original: BaseException = vars(error).get(ORIGINAL, error)
    return original


def text_of(error: BaseException) -> str:
    with contextlib.suppress(Exception):
        return str(error)
    return ""


def attributes_of(error: BaseException) -> dict[str, Any]:
    """Built-in classes treat an empty slot differently from one with None."""
    own = {name: each for name, each in shapes.attributes_of(error).items() if each is not None or name in vars(error)}
    fixed = ("message", "exceptions") if isinstance(error, BaseExceptionGroup) else ()
    context = ("obj",) if isinstance(error, AttributeError) else ()
    return {name: each for name, each in own.items() if name not in (*fixed, *context, "__suppress_context__")}


def described(error: BaseException, value_bytes: int, causes: int = MAX_CAUSES) -> Description:
    """A stored description may have only the members `class`, `args`, `attributes` and `members`."""
    own: Any = original_of(error)
    kind = next(each for each in type(own).__mro__ if DERIVED not in vars(each))

    def stored(value: object, name: str = "") -> Any:
        dumped = AttributeDumper().dump(shortened(value, value_bytes) if isinstance(value, str) else value, repr(name))
        if isinstance(dumped, dict) and dumped.get(TAG) == "http":
            if content := dumped.get("response", {}).get("content"):
                dumped["response"]["content"] = shortened(content, value_bytes)
        elif not isinstance(value, str) and len(json.dumps(dumped)) > value_bytes:
            raise TypeError("the value is too large")
        return dumped

    missing = [name for name, each in vars(type(own)).items() if isinstance(each, Missing)]
    arguments, attributes = [None] * len(own.args), {}
    for index, value in enumerate(own.args):
        with contextlib.suppress(TypeError):
            arguments[index] = stored(value)
    for name, value in attributes_of(own).items():
        # The properties of the program's class may read private attributes.
        is_private = name.startswith("_") and name not in ("_request", "__notes__")
        if is_private and (name.startswith("_agenthub") or not shapes.is_of_program(kind.__module__)):
            continue
        if is_private and shapes.SECRET.search(name):
            missing.append(name)
        else:
            try:
                attributes[name] = stored(value, name)
            except TypeError:
                missing.append(name)
    description: Description = {"class": class_id(kind), "args": arguments, "attributes": attributes}
    description |= {"text": stored(text_of(own)), "missing": missing}
    if isinstance(own, BaseExceptionGroup):
        members = [described(each, value_bytes, causes) for each in own.exceptions]
        description |= {"args": [stored(own.message)], "members": members}
    if description["class"] == VALIDATION_ERROR:
        description |= {"args": [own.title], "problems": json.loads(own.json())}
    if causes and isinstance(own.__cause__, Exception) and type(own.__cause__) is not StepError:
        description["cause"] = described(own.__cause__, value_bytes, causes - 1)
    return description


class Missing:
    """An attribute that could not be stored. It is None, unless it is assigned."""

    def __init__(self, name: str, on_read: Callable[[str, str], None]) -> None:
        self._name, self._on_read = name, on_read

    def __get__(self, error: object, kind: type) -> None:
        self._on_read(kind.__name__, self._name)


def rebuilt(description: Description, on_missing: Callable[[str, str], None]) -> Exception:
    """Calls no `__init__`, whose parameters are unknown. Raises LookupError if the class is not loaded."""
    kind, loader = class_with_id(description["class"], Exception), AttributeLoader()
    arguments = loader.load(description["args"])
    if "problems" in description:
        return validation_error(kind, arguments[0], description["problems"])
    if "members" in description:
        arguments.append([rebuilt(each, on_missing) for each in description["members"]])
    attributes = {name: loader.load(each) for name, each in description.get("attributes", {}).items()}
    error = instance_of(kind, arguments, attributes)
    missing = {name: Missing(name, on_missing) for name in description.get("missing", ())}
    if (text := description.get("text", text_of(error))) != text_of(error) or missing:
        error = instance_of(class_like(kind, (kind,), text, missing), arguments, attributes)
    if "cause" in description:
        with contextlib.suppress(LookupError):
            error.__cause__ = rebuilt(description["cause"], on_missing)
    return error


def validation_error(kind: Any, title: str, problems: list[Any]) -> Exception:
    """Pydantic's class has no constructor. Only the problems of Pydantic's own types have a URL."""
    for each in problems:
        if "url" not in each:
            each["type"] = sys.modules["pydantic_core"].PydanticCustomError(each["type"], each["msg"], each.get("ctx"))
    error: Exception = kind.from_exception_data(title, problems)
    return error


def class_like(kind: type, bases: tuple[type, ...], text: str, members: dict[str, Any]) -> Any:
    names = {"__module__": kind.__module__, "__qualname__": kind.__qualname__}
    return derived_class(kind.__name__, bases, text, members | names)


def instance_of(kind: Any, arguments: list[Any], attributes: dict[str, Any]) -> Exception:
    native = kind
    while not native.__flags__ & shapes.IMMUTABLE_TYPE:
        native = native.__base__
    is_group = issubclass(kind, BaseExceptionGroup)
    error: Exception = native.__new__(kind, *arguments) if is_group else native.__new__(kind)
    object.__setattr__(error, "args", tuple(arguments))
    for name, value in attributes.items():
        shapes.set_attribute(error, name, value)
    return error


class EitherText(str):
    """For an attribute that programs compare with the value of either of an error's two classes."""

    other: object = None

    def __eq__(self, value: object) -> bool:
        return str(self) == value or self.other == value

    def __ne__(self, value: object) -> bool:
        return not self == value

    __hash__ = str.__hash__


def either(own: str | None, recorded: str) -> EitherText:
    text = EitherText(recorded if own is None else own)
    text.other = None if own is None else recorded
    return text


def also_step_error(original: Any, failure: StepError) -> Exception:
    """A copy that `except StepError` catches too. Its `type` and `message` equal those of both classes."""
    kind, attributes = type(original), attributes_of(original)
    members = {"__reduce_ex__": lambda _, protocol: original.__reduce_ex__(protocol)}
    both = class_like(kind, (StepError, kind), text_of(original), members)
    added = {name: value for name, value in vars(failure).items() if name not in dir(original)}
    for name in ("type", "message") & attributes.keys():
        if type(own := attributes[name]) in (str, type(None)) and own != getattr(failure, name):
            attributes[name] = either(own, getattr(failure, name))
    is_group = isinstance(original, BaseExceptionGroup)
    arguments = [original.message, original.exceptions] if is_group else list(original.args)
    error = instance_of(both, arguments, added | attributes | {ORIGINAL: original})
    error.__cause__ = original
    return error
