"""Notices what a callback changes in memory: in its closure, in agents, and in a context without declared state."""

from collections.abc import Iterable

from agents import Agent

from agenthub._base.digests import digest
from agenthub.frameworks._shared import closures
from agenthub.frameworks._shared.snapshots import Snapshot


def hashes_of(callback: object, agent: object, context: object, kind: type[Snapshot]) -> dict[str, str]:
    """By a name for a message."""
    hashes = closures.hashes_of([callback], kind)
    for _, each in ("", agent), *closures.variables_of(callback, closures.MAX_DEPTH):
        if isinstance(each, Agent):
            parts = each.instructions, each.model, repr(each.model_settings), *each.tools, *each.handoffs
            hashes[f"the agent {each.name}"] = digest(*names_of(parts))[:8]
    if context is not None:
        # Clients count by their identity, which differs in each run.
        snapshot = kind(context, lambda _: False)
        fields = {name: text for name, text in snapshot.texts.items() if not snapshot.is_opaque(name)}
        hashes |= {f"the context's {name or 'content'}": digest(text)[:8] for name, text in fields.items()}
        hashes["the context's fields"] = digest(*snapshot.values)[:8]
    return hashes


def names_of(parts: Iterable[object]) -> list[str]:
    return [each if isinstance(each, str) else str(getattr(each, "name", type(each).__name__)) for each in parts]
