"""Who may answer a question. Pure."""

import re
from collections.abc import Collection

from agenthub._base.errors import StepMisuse

Answerers = Collection[str] | None

MAX_PATTERNS = 32
MAX_PATTERN_BYTES = 512
PATTERN = re.compile(
    r"requester|"
    r"!?(\*|loopback|anonymous|(group|token|jwt|serviceaccount|cert|task-token):[^\x00-\x1f\x7f-\x9f\ud800-\udfff]+)"
)


def checked_answerers(given: object) -> list[str]:
    """Raises StepMisuse unless the patterns are well-formed, and at least one of them is no exclusion."""
    if not isinstance(given, list | tuple | set | frozenset):
        raise StepMisuse(f"answerers must be a list of patterns, such as ['group:clerks'], not {given!r:.100}")
    if len(given) > MAX_PATTERNS:
        raise StepMisuse(f"answerers must have at most {MAX_PATTERNS} patterns; name a group")
    for pattern in given:
        if not isinstance(pattern, str) or not PATTERN.fullmatch(pattern):
            examples = "requester, group:clerks, token:payments or jwt:*@example.org"
            raise StepMisuse(f"answerers must have patterns such as {examples}, not {pattern!r:.100}")
        if len(pattern.encode()) > MAX_PATTERN_BYTES:
            raise StepMisuse(f"answerers must have patterns of at most {MAX_PATTERN_BYTES} bytes")
    if all(pattern.startswith("!") for pattern in given):
        raise StepMisuse("answerers must name someone who may answer, such as group:clerks or *")
    return list(given)


def have_changed(recorded: Collection[str], required: Collection[str]) -> bool:
    """Whether the broker has enforced other answerers than the handler now requires."""
    return bool(required) and set(recorded) != set(required)
