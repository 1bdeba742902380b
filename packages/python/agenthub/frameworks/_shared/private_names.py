"""Fails a task that needs a name which the installed release of a framework lacks. The adapter would silently do less."""

import sys
from importlib import metadata

from agenthub._workers.current import current_job
from agenthub.frameworks._shared.refusals import refuse

# Releases that have all the names, as in examples/support/requirements.
TESTED = {
    "langchain": "1.7",
    "langchain-core": "1.9",
    "langgraph": "1.3",
    "litellm": "1.117",
    "openai": "3.80",
    "openai-agents": "0.30",
    "pydantic-ai-slim": "2.84",
}


def unsupported(package: str, name: str) -> Exception:
    """Returns an error that fails the current task even if the program or the framework catches it."""
    try:
        release = f"{package} {metadata.version(package)}"
    except metadata.PackageNotFoundError:
        release = package
    problem = f"the adapter needs `{name}`, which {release} has removed or changed"
    return refuse(current_job(), f"{problem}: upgrade agenthub, or install {package} {TESTED[package]}")


def require(package: str, owner: object, *names: str) -> None:
    for name in names:
        if not hasattr(owner, name):
            raise unsupported(package, name)


def imported_class(package: str, module: str, name: str) -> tuple[type, ...]:
    """For `isinstance`. The module of a provider needs that provider's client, so only the program imports it."""
    if (imported := sys.modules.get(module)) is None:
        return ()
    require(package, imported, name)
    return (getattr(imported, name),)
