"""The import rules of the package."""

import ast
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

import agenthub

PACKAGE = Path(agenthub.__file__).parent
# Each layer may import those before it.
LAYERS = (
    "_base",
    "_payloads",
    "_connection",
    "_tasks",
    "_steps",
    "_queries",
    "_requests",
    "_workers",
    "_hub",
    "_local",
    "_app",
    "__main__",
    "testing",
    "chat",
    "django",
    "frameworks",
)

SOURCES = {
    ".".join(("agenthub", *path.relative_to(PACKAGE).with_suffix("").parts)).removesuffix(".__init__"): ast.parse(
        path.read_text()
    )
    for path in PACKAGE.rglob("*.py")
    if path.parent.name != "v1"
}


def imports_of(tree):
    """Includes the imports in functions, and those for type checkers."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, "relative imports would escape these checks"
            for alias in node.names:
                yield module if (module := f"{node.module}.{alias.name}") in SOURCES else node.module


IMPORTS = {name: SOURCES.keys() & imports_of(tree) for name, tree in SOURCES.items()}


def layer_of(module):
    return len(LAYERS) if module == "agenthub" else LAYERS.index(module.split(".")[1])


def test_no_imports_form_a_cycle():
    order = list(TopologicalSorter(IMPORTS).static_order())
    assert order.index("agenthub._connection.link") < order.index("agenthub._hub")


def test_no_module_imports_a_higher_layer():
    assert [(name, each) for name in IMPORTS for each in IMPORTS[name] if layer_of(each) > layer_of(name)] == []


@pytest.mark.parametrize("private", ["_get_running_loop", "_done_callbacks", "_condition", "_state", "_waiters"])
def test_no_private_api_of_asyncio_or_futures_is_used(private):
    # The linter allows these names after `self.`, also in a subclass of `Future`.
    users = [name for name, tree in SOURCES.items() for node in ast.walk(tree) if getattr(node, "attr", "") == private]
    assert users == []
