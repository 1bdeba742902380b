"""Applies the redaction of stream transformers to what an agent emits."""

import functools
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from agenthub.frameworks._shared.parts import Part

BUILT_IN = "langchain", "langgraph", "deepagents"
CONTENT_FIELDS = "input", "output", "errorText", "url", "sourceId", "title"


class Transformers:
    """`PIIMiddleware` leaves the arguments of calls and the reasoning to its transformer, so its rule applies here."""

    def __init__(self, factories: Iterable[Any] = ()) -> None:
        self._rules: list[Any] = []
        for factory in factories:
            kind = factory.func if isinstance(factory, functools.partial) else factory
            is_built_in = str(getattr(kind, "__module__", "")).partition(".")[0] in BUILT_IN
            if is_built_in and (rule := getattr(factory, "keywords", {}).get("rule")):
                self._rules.append(replace(rule, strategy="redact") if rule.strategy == "block" else rule)

    def redacted(self, value: Any) -> Any:
        if isinstance(value, str):
            return functools.reduce(lambda text, rule: rule.apply(text)[0], self._rules, value)
        if isinstance(value, dict) and self._rules:
            return {name: self.redacted(each) for name, each in value.items()}
        return list(map(self.redacted, value)) if isinstance(value, list) and self._rules else value

    def redacted_part(self, part: Part) -> Part:
        fields = () if part["type"] == "file" else CONTENT_FIELDS
        return part | {name: self.redacted(part[name]) for name in fields if name in part}
