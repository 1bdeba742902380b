"""Stores a large field of the state as a patch of the value that an earlier step has stored.

The base of a patch is never the value in memory, which may differ in a later run. Only a step that has succeeded in the
same or an enclosing scope is a base, because the record of another step may be discarded.
"""

import json
from collections.abc import Mapping
from typing import Any

from agenthub._base.digests import digest
from agenthub._steps.ids import scope_of, with_outer_ids
from agenthub._steps.journal import RecordedStep
from agenthub._steps.notes import note_of
from agenthub.frameworks._shared.patches import patch_of, patched
from agenthub.frameworks._shared.values import TAG

PATCH = "state-patch"
MIN_SAVED_BYTES = 1024
# Concurrent steps have an older base than the latest value.
KEPT_VALUES = 8


class StoredFields:
    def __init__(self) -> None:
        # By scope, field and step, with the latest step last.
        self._values: dict[str, dict[str, dict[str, Any]]] = {}

    def add(self, step_id: str, values: dict[str, Any]) -> None:
        """Makes the whole values of a succeeded step the bases of later patches."""
        for name, value in values.items():
            recent = self._values.setdefault(scope_of(step_id), {}).setdefault(name, {})
            recent[step_id] = value
            if len(recent) > KEPT_VALUES:
                del recent[next(iter(recent))]

    def forget(self, scope_id: str) -> None:
        self._values.pop(scope_id, None)

    def compact(self, step_id: str, name: str, value: Any) -> Any:
        """What the step stores for a value."""
        scopes = *with_outer_ids(scope_of(step_id)), ""
        recent = next(filter(None, (self._recent(each, name) for each in scopes)), None)
        if not recent or len(text := json.dumps(value)) < MIN_SAVED_BYTES:
            return value
        base_id, base = next(reversed(recent.items()))
        stored = {TAG: PATCH, "base": base_id, "patch": patch_of(base, value), "hash": digest(text)[:8]}
        return stored if len(text) - len(json.dumps(stored)) >= MIN_SAVED_BYTES else value

    def expand(self, name: str, stored: Any, steps: Mapping[str, RecordedStep]) -> Any:
        """The whole value. Raises LookupError if the journal no longer has its base."""
        patches, value = {}, stored
        try:
            while isinstance(value, dict) and value.get(TAG) == PATCH and value["base"] not in patches:
                patches[base_id := value["base"]] = value["patch"]
                recent = self._recent(scope_of(base_id), name)
                value = recent[base_id] if base_id in recent else note_of(steps[base_id])["state"]["values"][name]
            for patch in reversed(patches.values()):
                value = patched(value, patch)
            if not patches or digest(json.dumps(value))[:8] == stored["hash"]:
                return value
        except (AttributeError, KeyError, TypeError):
            pass
        raise LookupError(f"an earlier step that has changed the field {name!r} was discarded")

    def _recent(self, scope_id: str, name: str) -> dict[str, Any]:
        return self._values.get(scope_id, {}).get(name, {})
