"""Refuses a framework that is too old, before an import fails with an unclear message."""

import re
from importlib import metadata

# As in pyproject.toml, whose ranges only apply if the SDK is installed with the extra.
MINIMUMS = {
    "deepagents": {"deepagents": "0.7.12", "langchain": "1.7", "langgraph": "1.3.2"},
    "langchain": {"langchain": "1.7", "langgraph": "1.3.2"},
    "openai-agents": {"openai-agents": "0.27"},
    "pydantic-ai": {"pydantic-ai-slim": "2.82"},
}


def require_versions(extra: str) -> None:
    """Raises ImportError if a package of the extra is too old."""
    for package, minimum in MINIMUMS[extra].items():
        try:
            installed = metadata.version(package)
        except metadata.PackageNotFoundError:
            # A bundled program may have the modules without their metadata.
            continue
        if numbers_of(installed) < numbers_of(minimum):
            raise ImportError(
                f"AgentHub's adapter needs {package} {minimum} or newer, but {installed} is installed: "
                f"run `pip install '{package}>={minimum}'`"
            )


def numbers_of(version: str) -> list[int]:
    return [int(each) for each in re.findall(r"\d+", version)]
