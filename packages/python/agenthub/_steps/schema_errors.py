"""Finds the common mistakes in the JSON Schema of an answer, so that the call can raise them. The broker finds the rest."""

from collections.abc import Iterator
from typing import Any

TYPES = ("null", "boolean", "integer", "number", "string", "array", "object")
SCHEMA = (dict, bool)
SHAPES: dict[str, tuple[str, tuple[type, ...]]] = {
    "type": ("a name or a list", (str, list)),
    "enum allOf anyOf oneOf prefixItems": ("a list", (list,)),
    "required": ("a list", (list, bool)),
    "minimum maximum multipleOf minLength maxLength minItems maxItems": ("a number", (int, float)),
    "exclusiveMinimum exclusiveMaximum minProperties maxProperties": ("a number", (int, float)),
    "pattern $ref": ("a string", (str,)),
    "uniqueItems": ("a boolean", (bool,)),
    "items": ("a schema", (*SCHEMA, list)),
    "not if contains propertyNames additionalProperties": ("a schema", SCHEMA),
    "properties patternProperties $defs": ("an object of schemas", (dict,)),
}
KEYWORDS = {keyword: shape for keywords, shape in SHAPES.items() for keyword in keywords.split()}
# From this length on, a keyword with one wrong letter is unlikely to be another word.
DISTINCT_LENGTH = 7


def schema_errors(schema: Any, path: str = "#") -> Iterator[str]:
    """Takes parsed JSON."""
    if not isinstance(schema, dict):
        if not isinstance(schema, bool):
            yield f"{path} must be a schema"
        return
    for keyword, value in schema.items():
        if value is not None:
            yield from keyword_errors(keyword, value, f"{path}/{keyword}")


def keyword_errors(keyword: str, value: Any, path: str) -> Iterator[str]:
    if keyword not in KEYWORDS:
        intended = (one for one in KEYWORDS if "_" not in keyword and is_misspelling(keyword.lower(), one.lower()))
        yield from (f"{path} is no keyword; did you mean {one}?" for one in intended)
        return
    expected, kinds = KEYWORDS[keyword]
    if not isinstance(value, kinds):
        yield f"{path} must be {expected}"
    elif keyword == "type":
        if any(name not in TYPES for name in (value if isinstance(value, list) else [value])):
            yield f"{path} must be one or more of {', '.join(TYPES)}"
    elif kinds == (dict,) or (isinstance(value, list) and keyword not in ("enum", "required")):
        members: Any = value
        for key, part in members.items() if kinds == (dict,) else enumerate(members):
            yield from schema_errors(part, f"{path}/{key}")
    elif isinstance(value, dict):
        yield from schema_errors(value, path)


def is_misspelling(given: str, keyword: str) -> bool:
    a, b = given, keyword
    while a and a[:1] == b[:1]:
        a, b = a[1:], b[1:]
    is_one_edit = a[1:] in (b[1:], b) or a == b[1:]
    return a == b[1:2] + b[:1] + b[2:] or (len(keyword) >= DISTINCT_LENGTH and is_one_edit)
