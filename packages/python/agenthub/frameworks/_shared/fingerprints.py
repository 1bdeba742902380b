"""Hashes what an agent's run begins with."""

import contextlib
import decimal
import functools
import inspect
import json
import re
import uuid
from collections.abc import Iterable
from typing import Any

from agenthub._base.digests import digest
from agenthub.frameworks._shared import shapes
from agenthub.frameworks._shared.budgets import Budget
from agenthub.frameworks._shared.closures import variables_of
from agenthub.frameworks._shared.numbering import Input
from agenthub.frameworks._shared.values import Dumper

# What a clock gives. A plain number may be an id, and a time without seconds an appointment.
TIME = re.compile(r"(\d{4}-\d\d-\d\d[T ])?\d?\d:\d\d:\d\d(\.\d+)?( ?[AP]M)?|\b[12]\d{9}\.\d+")
IDENTIFIERS = str, int, uuid.UUID
# Such fields may rightly differ between the runs of a handler.
TRANSIENT = re.compile(r"^_|base_?url$|dir$|(request|trace|run|span|correlation)_?id$", re.IGNORECASE)
NUMBERS = int, float, decimal.Decimal
# Such numbers come from a clock, from the attempt or from the process.
READING = re.compile(
    r"(^|_)(at|now|t0|ts|time|timestamp|timeout|started|deadline|elapsed|expires|[mn]?s|attempts?|retries|seed|pid|port)$",
    re.IGNORECASE,
)
BOOKKEEPING = re.compile(
    r"(^|_)(caches?|cached|memo|logs?|counts?|counters?|hits|misses|metrics|stats)$", re.IGNORECASE
)
MAX_DEPTH = 5
MAX_PARTS = 64
MAX_ITEMS = 1000


class PromptDumper(Dumper):
    def opaque(self, value: Any, path: str) -> Any:
        return type(value).__name__


def prompt_hash(prompt: object) -> str:
    """The part before the dot ignores times."""
    text = json.dumps(PromptDumper().dump(prompt), sort_keys=True)
    return f"{digest(TIME.sub('', text))[:8]}.{digest(text)[:12]}"


def subject_of(fields: dict[Any, Any], budget: Budget, depth: int = 2) -> list[str]:
    """The texts and ids among the fields and in their records, which may say whom or what a run is about."""
    found = []
    for name, each in list(fields.items()):
        if not isinstance(name, str) or TRANSIENT.search(name) or shapes.SECRET.search(name):
            continue
        if type(each) in (IDENTIFIERS if name.lower().endswith("id") else (str,)):
            found.append(f"{name}={budget.shortened(each)}")
        elif depth and type(each) is dict:
            # Its other entries may be a cache.
            found += subject_of({key: each.get(key) for key in ("id", "name")}, budget, 0)
        elif depth and shapes.is_record(type(each)) and shapes.is_of_program(type(each).__module__):
            inner = shapes.attributes_of(each)
            found += subject_of(inner, budget, depth - 1) if budget.take(len(inner)) else []
    return sorted(found)


def amounts_of(value: Any, budget: Budget, path: str = "", depth: int = 3) -> list[str]:
    """The numbers and the lists in the deps. In a closure, those are more often a test's counter or log."""
    kind = type(value)
    if kind in NUMBERS or (kind in IDENTIFIERS and "[" in path):
        return [f"{path}={value if path.endswith('[]') else budget.shortened(value)}"]
    if not depth:
        return []
    if kind in (list, tuple, set, frozenset):
        # A long list may be a whole database.
        items = list(value) if len(value) <= MAX_ITEMS and budget.take_items(value) else []
        return sorted(found for each in items for found in amounts_of(each, budget, f"{path}[]", depth - 1))
    if kind is dict:
        # A dictionary in a field may be a cache.
        fields = value if not path or "[" in path else {}
    else:
        fields = shapes.attributes_of(value) if shapes.is_record(kind) and shapes.is_of_program(kind.__module__) else {}
    if not budget.take_items(fields):
        return []
    return sorted(
        found
        for name, each in list(fields.items())
        if not any(pattern.search(str(name)) for pattern in (TRANSIENT, READING, BOOKKEEPING, shapes.SECRET))
        for found in amounts_of(each, budget, f"{path}.{name}", depth - 1)
    )


def hashes_by_field(amounts: list[str]) -> dict[str, str]:
    """For the result of `amounts_of`."""
    hashes: dict[str, str] = {}
    for each in amounts:
        name = re.split(r"[.\[=]", each, maxsplit=2)[1]
        hashes[name] = digest(hashes.get(name, ""), TIME.sub("", each))[:8]
    return hashes


def subject_hash(of_deps: list[str], functions: Iterable[object], budget: Budget) -> str:
    enclosed = {name.partition(" in ")[0]: value for each in functions for name, value in variables_of(each, 1)}
    return prompt_hash([of_deps, subject_of(enclosed, budget, 0)]).partition(".")[0]


def input_of(given: object, functions: Iterable[object], budget: Budget) -> Input:
    variables = ({name.partition(" in ")[0]: value} for each in functions for name, value in variables_of(each, 1))
    bound = {prompt_hash(text)[:8] for each in variables for text in subject_of(each, budget, 0)}
    return Input(prompt_hash(given)[:8], sorted(bound))


def without_instructions(messages: Any) -> Any:
    """A program may pass its instructions among the messages, as dictionaries or as pairs."""

    def is_instruction(message: object) -> bool:
        match message:
            case {"role": "system" | "developer"} | ("system" | "developer", _):
                return True
        return False

    return [each for each in messages if not is_instruction(each)] if isinstance(messages, list) else messages


class Bindings:
    """Reads the names and ids to which functions are bound, such as the customer in the closure of a tool."""

    def __init__(self) -> None:
        # An object counts as it was first seen, because a later run skips the tools that have changed it.
        self._seen: dict[tuple[int, int], tuple[object, str]] = {}

    def hash_of(self, value: object, depth: int = MAX_DEPTH) -> str:
        if issubclass(type(value), IDENTIFIERS):
            return ascii(value)
        if (place := (id(value), depth)) not in self._seen:
            parts = list(parts_of(value))[:MAX_PARTS] if depth else []
            self._seen[place] = value, digest(*(self.hash_of(each, depth - 1) for each in parts))
        return self._seen[place][1]


def parts_of(value: Any) -> Iterable[object]:
    kind: Any = type(value)
    if inspect.isfunction(value):
        return *(value.__closure__ or ()), *(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()
    if inspect.ismethod(value):
        return [value.__self__]
    if kind is functools.partial:
        return value.func, *value.args, *value.keywords.values()
    if kind.__name__ == "cell":
        with contextlib.suppress(ValueError):
            return [value.cell_contents]
    if issubclass(kind, tuple):
        return list(value)
    # The other fields of an object are more likely its state than its identity.
    fields = value if kind is dict else shapes.attributes_of(value) if shapes.is_data(kind) else {}
    return [each for each in list(fields.values()) if issubclass(type(each), IDENTIFIERS)]
