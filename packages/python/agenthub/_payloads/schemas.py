"""Validation and JSON Schemas from types. Pydantic is imported only for a type that is no Pydantic model."""

import codecs
import json
from collections.abc import Mapping
from typing import Any, Literal, NewType, get_origin

from agenthub._base.errors import InvalidOutput, PermanentError
from agenthub._payloads.models import dump_by_alias
from agenthub._payloads.paths import Unencodable, segment
from agenthub._payloads.tables import load_rows, validate_rows
from agenthub._payloads.values import EncodedJson, encode, to_json

# A type, which Pydantic validates, or a JSON Schema, which only describes. Unions and `Annotated` are no classes.
Schema = type[Any] | Mapping[str, Any] | Any
SchemaName = Literal["input", "output", "answer"]

# An error names this many problems, each in at most this many characters for its path and for its message.
MAX_PROBLEMS = 10
PROBLEM_CHARS = 160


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
        schema = json_schema_of(schema, name)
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


def is_text_type(kind: Any) -> bool:
    """Whether the type's values are strings in JSON, as are those of `str`, `UUID` and `Literal["yes", "no"]`."""
    schema = None if is_model(kind) else json_schema_of(kind, "input")
    return isinstance(schema, Mapping) and schema.get("type") == "string"


def is_json(content_type: str) -> bool:
    """Whether the media type is that of JSON. HTTP clients may add a charset, and may use upper case."""
    return content_type.partition(";")[0].strip().lower() == "application/json"


def parse_input(model: Any, payload: bytes) -> Any:
    """Raises PermanentError, because a retry would get the same payload.

    As in `json()`, an empty payload is null, and a byte order mark is skipped.
    """
    try:
        return validate_rows(model.model_validate_json(payload.removeprefix(codecs.BOM_UTF8) or b"null"))
    except ValueError as error:
        raise PermanentError(f"invalid input: {describe_problems(error)}") from None


def dump_output(model: Any, result: object) -> EncodedJson:
    """The validated result, with the keys of the model's serialization schema. Raises InvalidOutput."""
    try:
        dumped = dump_by_alias(model, load_rows(model.model_validate(result)))
        return EncodedJson(json.dumps(to_json(dumped, set())).encode())
    except Unencodable as error:
        raise InvalidOutput(f"invalid output: {describe_problem(error.path, str(error))}") from None
    except ValueError as error:
        raise InvalidOutput(f"invalid output: {describe_problems(error)}") from None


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
