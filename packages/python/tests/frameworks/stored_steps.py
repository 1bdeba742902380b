"""The parts of a step by which a later run finds it and checks it."""

import json

# The fields in which the adapters keep hashes and state.
FIELDS = {"runs", "state", "opening", "agent", "follows", "changes", "calls"}
# The fields by which a later run knows how an earlier one has judged a response.
VERDICT_FIELDS = {"schema", "routes"}


def lines_of(steps, names):
    """Concurrent steps end in any order, and any of them may have the note `runs`. So that note gets its own line."""
    lines, runs = [], set()
    for step in steps:
        fields = set(fields_in(step.result.json() if step.result and step.result.kind == "json" else None, names))
        runs |= {each for each in fields if each.startswith("runs=")}
        # The id of a wait has the hash of its question. That of a step follows from its name and its key.
        parts = [step.name, step.key] if step.kind == "step" else [step.kind, step.id]
        lines.append(" ".join(filter(None, [*parts, *sorted(fields - runs)])))
    return sorted(runs) + sorted(lines)


def fields_in(value, names):
    for name, each in value.items() if isinstance(value, dict) else ():
        if name not in names:
            yield from fields_in(each, names)
        # A response of Pydantic AI has its own `state`.
        elif each and each != "complete":
            yield f"{name}={json.dumps(each, sort_keys=True)}".replace('"', "'")
