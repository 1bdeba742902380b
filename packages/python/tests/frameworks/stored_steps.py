"""The parts of a step by which a later run finds it and checks it."""

import json

# The fields in which the adapters keep hashes and state.
FIELDS = {"runs", "state", "opening", "results", "agent", "follows", "changes", "calls"}


def lines_of(steps):
    """Concurrent steps end in any order, and any of them may have the note `runs`. So that note gets its own line."""
    lines, runs = [], set()
    for step in steps:
        fields = set(fields_in(step.result.json() if step.result and step.result.kind == "json" else None))
        runs |= {each for each in fields if each.startswith("runs=")}
        # The id of a wait has the hash of its question. That of a step follows from its name and its key.
        parts = [step.name, step.key] if step.kind == "step" else [step.kind, step.id]
        lines.append(" ".join(filter(None, [*parts, *sorted(fields - runs)])))
    return sorted(runs) + sorted(lines)


def fields_in(value):
    for name, each in value.items() if isinstance(value, dict) else ():
        if name not in FIELDS:
            yield from fields_in(each)
        # A response of Pydantic AI has its own `state`.
        elif each and each != "complete":
            yield f"{name}={json.dumps(each, sort_keys=True)}".replace('"', "'")
