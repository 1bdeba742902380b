"""Applies the redaction of stream transformers to what an agent emits."""

import functools
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from langchain.agents.middleware import PIIMiddleware

from agenthub.frameworks._shared.parts import Part
from agenthub.frameworks._shared.private_names import unsupported

BUILT_IN = "langchain", "langgraph", "deepagents"
CONTENT_FIELDS = "input", "output", "errorText", "url", "sourceId", "title"


class Transformers:
    """`PIIMiddleware` leaves the arguments of calls and the reasoning to its transformer, so its rule applies here."""

    def __init__(self, factories: Iterable[Any] = ()) -> None:
        found = list(map(rule_of, factories))
        self._rules = [replace(each, strategy="redact") if each.strategy == "block" else each for each in found if each]
        self._may_lack_rules = not all(found) and not can_read_rules()

    def redacted(self, value: Any) -> Any:
        if self._may_lack_rules:
            raise unsupported("langchain", "PIIMiddleware.transformers")
        if isinstance(value, str):
            return functools.reduce(lambda text, rule: rule.apply(text)[0], self._rules, value)
        if isinstance(value, dict) and self._rules:
            return {name: self.redacted(each) for name, each in value.items()}
        return list(map(self.redacted, value)) if isinstance(value, list) and self._rules else value

    def redacted_part(self, part: Part) -> Part:
        fields = () if part["type"] == "file" else CONTENT_FIELDS
        return part | {name: self.redacted(part[name]) for name in fields if name in part}


def rule_of(factory: object) -> Any:
    kind = factory.func if isinstance(factory, functools.partial) else factory
    is_built_in = str(getattr(kind, "__module__", "")).partition(".")[0] in BUILT_IN
    return getattr(factory, "keywords", {}).get("rule") if is_built_in else None


def can_read_rules() -> bool:
    """Other transformers have no rule, so only a probe shows that `PIIMiddleware` keeps its rule elsewhere."""
    return any(map(rule_of, PIIMiddleware[Any, Any]("email", apply_to_output=True).transformers))
