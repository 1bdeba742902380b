"""Validation and JSON Schemas from types. Pydantic is imported only for a type that is no Pydantic model."""

import codecs
import contextlib
import itertools
import json
from collections.abc import Iterator, Mapping
from typing import Any, Literal, NewType, get_origin

from agenthub._base.errors import InvalidOutput, PermanentError
from agenthub._payloads.kinds import has_validators, unions_of
from agenthub._payloads.models import dump_by_alias
from agenthub._payloads.paths import Unencodable, segment
from agenthub._payloads.round_trip import ADD_TAG, CONVERTED_HEADER, second_conversion, wrong_class
from agenthub._payloads.tables import load_rows, validate_rows
from agenthub._payloads.unset import DEFAULT, MISMATCH, Unset, as_sent, mark_unset, unset_in, with_nulls
from agenthub._payloads.values import EncodedJson, encode, to_json

# A type, which Pydantic validates, or a JSON Schema, which only describes. Unions and `Annotated` are no classes.
Schema = type[Any] | Mapping[str, Any] | Any
SchemaName = Literal["input", "output", "answer"]

# An error names this many problems, each in at most this many characters for its path and for its message.
MAX_PROBLEMS = 10
PROBLEM_CHARS = 160
ANNOTATIONS = "title", "description", "default", "examples"


def is_model(schema: object) -> bool:
    return isinstance(schema, type) and hasattr(schema, "model_json_schema")


def is_type(schema: object) -> bool:
    """Whether the schema is a class, a generic such as `list[str]`, a union, a type alias, or a `NewType`."""
    return isinstance(schema, (type, NewType)) or get_origin(schema) is not None or hasattr(schema, "__value__")


def model_of(schema: Schema | None) -> Any:
    """The Pydantic model that validates a schema: the schema itself, or a root model. None if nothing is validated."""
    if not is_type(schema):
        return None
    if is_model(schema):
        return schema
    from pydantic import RootModel

    class Root(RootModel[schema]):  # type: ignore[valid-type]
        # The constructor of a data class checks nothing.
        model_config = {"revalidate_instances": "always"}

    return Root


def schema_text(schema: Schema | None, name: SchemaName) -> str:
    """The JSON Schema as text, or '' for None. Raises TypeError if it is neither a type nor JSON-serializable."""
    if schema is None:
        return ""
    if is_type(schema):
        kind, schema = schema, json_schema_of(schema, name)
        if name != "output":
            check_unions(kind, name)
    if not isinstance(schema, Mapping):
        raise TypeError(
            f"{name} must be a type, such as a Pydantic model or list[str], or a dict with a JSON Schema, not {schema!r}"
        )
    return encode(schema, name)[0].decode()


def json_schema_of(kind: Any, name: SchemaName) -> object:
    mode: Literal["validation", "serialization"] = "serialization" if name == "output" else "validation"
    if is_model(kind):
        return kind.model_json_schema(mode=mode)
    try:
        from pydantic import PydanticUserError, TypeAdapter
    except ImportError:
        raise TypeError(f"{name}={kind!r} needs Pydantic 2: install it, or pass a dict with a JSON Schema") from None
    try:
        return TypeAdapter(kind).json_schema(mode=mode)
    except PydanticUserError as error:
        raise TypeError(f"{name}={kind!r} has no JSON Schema: {error}") from None


def check_unions(kind: Any, name: SchemaName) -> None:
    """Raises TypeError if a union has two classes that accept the same JSON objects."""
    for classes in unions_of(model_of(kind), with_functions=False):
        shapes = [(each, shape) for each in classes if (shape := shape_of(each)) and not has_validators(each)]
        for (first, shape), (second, other) in itertools.combinations(shapes, 2):
            if shape == other:
                raise TypeError(f"{name} can't tell {first.__name__} from {second.__name__}: {ADD_TAG}")


def shape_of(kind: Any) -> object:
    """What the JSON Schema of a class demands of an object, or None."""
    schema: Any = json_schema_of(kind, "input")
    if "properties" not in schema:
        return None
    rules = {
        name: {keyword: value for keyword, value in field.items() if keyword not in ANNOTATIONS}
        for name, field in schema["properties"].items()
    }
    return rules, schema.get("$defs"), set(schema.get("required", ())), schema.get("additionalProperties") is False


def json_types_of(kind: Any) -> set[str]:
    """The JSON types that a type accepts, such as {"string"} for `str`, `UUID` and `Literal["yes", "no"]`. '' is any."""
    root: Any = json_schema_of(kind, "input")

    def walk(schema: Any, seen: tuple[str, ...]) -> Iterator[str]:
        if name := schema.get("$ref", "").rpartition("/")[2]:
            yield from () if name in seen else walk(root.get("$defs", {}).get(name, {}), (*seen, name))
        elif members := schema.get("anyOf") or schema.get("oneOf"):
            for member in members:
                yield from walk(member, seen)
        else:
            yield str(schema.get("type", ""))

    return set(walk(root, ()))


def is_json(content_type: str) -> bool:
    """Whether the media type is that of JSON. HTTP clients may add a charset, and may use upper case."""
    return content_type.partition(";")[0].strip().lower() == "application/json"


def readings_of(payload: bytes, content_type: str, *, prefers_text: bool = True) -> list[bytes]:
    """The payload as JSON and, unless it is declared as JSON, as text. A string is sent as text, but JSON may be too.

    As in `json()`, an empty payload is null, and a byte order mark is skipped.
    """
    readings = [payload.removeprefix(codecs.BOM_UTF8) or b"null"]
    is_text = content_type.lower().startswith("text/")
    if is_text or (payload and not is_json(content_type)):
        with contextlib.suppress(UnicodeDecodeError):
            readings.insert(0 if is_text and prefers_text else 1, json.dumps(payload.decode()).encode())
    return readings


def parse(model: Any, readings: list[bytes], unset: Unset = 0, *, allows_incomplete: bool = False) -> Any:
    """The first reading that is valid. Raises ValueError with the problems."""
    if unset and unions_of(model):
        # Only the nulls may tell its classes apart.
        with contextlib.suppress(*MISMATCH):
            readings = [with_nulls(readings[0], unset), *readings]
    problems = []
    for reading in readings:
        try:
            parsed = validate_rows(model.model_validate_json(reading), allows_incomplete=allows_incomplete)
        except ValueError as error:
            problems.append((reading.startswith(b'"') or not is_valid_json(reading), describe_problems(error)))
        else:
            mark_unset(parsed, unset)
            return parsed
    # Those of the JSON say more than those of its text.
    raise ValueError(min(problems, key=lambda each: each[0])[1])


def is_valid_json(payload: bytes) -> bool:
    try:
        json.loads(payload)
    except (RecursionError, ValueError):
        return False
    return True


def parse_input(model: Any, payload: bytes, readings: list[bytes] | None = None, unset: Unset = 0) -> Any:
    """Raises PermanentError, because a retry would get the same payload. By default, the payload is JSON."""
    try:
        return parse(model, readings or readings_of(payload, "application/json"), unset)
    except ValueError as error:
        raise PermanentError(f"invalid input: {error}") from None


def dump_output(model: Any, result: object, *, is_shared: bool = False) -> EncodedJson:
    """The validated result, with the keys of the model's serialization schema. Raises InvalidOutput.

    With `is_shared`, callers read the result with the same type. Raises PermanentError if they would misread it.
    """
    try:
        value = load_rows(model.model_validate(result))
        data = to_json(dump_by_alias(model, value), set())
    except Unencodable as error:
        raise InvalidOutput(f"invalid output: {describe_problem(error.path, str(error))}") from None
    except ValueError as error:
        raise InvalidOutput(f"invalid output: {describe_problems(error)}") from None
    payload = json.dumps(data).encode()
    conversion = second_conversion(model, payload)
    if is_shared and (problem := conversion or wrong_class(model, value, payload)):
        raise PermanentError(f"invalid output: {problem}")
    payload, headers = as_sent(payload, unset_in(value, data, DEFAULT))
    encoded = EncodedJson(payload)
    encoded.headers = headers | {CONVERTED_HEADER: "1"} if conversion else headers
    return encoded


def describe_problems(error: ValueError) -> str:
    """`items[2].price: Field required; ...`. Pydantic's own text has no bound, and repeats the values."""
    if not hasattr(error, "errors"):
        return describe_problem("", str(error))
    problems = error.errors()
    named = [describe_problem("".join(map(segment, each["loc"])), each["msg"]) for each in problems[:MAX_PROBLEMS]]
    if len(problems) > MAX_PROBLEMS:
        named.append(f"and {len(problems) - MAX_PROBLEMS} more")
    return "; ".join(named)


def describe_rule(error: BaseException) -> str:
    """The field and the code of the first problem, without its message, which may quote the value."""
    match errors() if callable(errors := getattr(error, "errors", None)) else None:
        case [{"loc": path, "type": code}, *_]:
            return describe_problem("".join(map(segment, path)), code)
    return "invalid"


def describe_problem(path: str, message: str) -> str:
    parts = filter(None, (path.removeprefix("."), message))
    return ": ".join(part if len(part) <= PROBLEM_CHARS else f"{part[:PROBLEM_CHARS]}..." for part in parts)
