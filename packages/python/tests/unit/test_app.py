"""What an app reads from its handlers, and which mistakes it refuses at import."""

from __future__ import annotations

import sys
from collections.abc import AsyncIterator, Awaitable, Generator, Iterable, Iterator
from dataclasses import dataclass
from functools import partial, wraps
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel

from agenthub import App, Job, Result, SyncJob, Task, Upload
from agenthub._app.dev.sources import is_source
from agenthub._app.exits import CommandError
from agenthub._app.loading import Target, parse_target


class Order(BaseModel):
    euros: int


@dataclass
class Point:
    x: int


class Opaque:
    pass


NAMES = {
    each.__name__: each
    for each in (
        Any,
        AsyncIterator,
        Awaitable,
        Generator,
        Iterable,
        Iterator,
        Job,
        Opaque,
        Order,
        Point,
        Result,
        Task,
        Upload,
    )
} | {"SyncJob": SyncJob}


def register(function, **options):
    app = App()
    assert app.handler("type:x", **options)(function) is function
    return app.handlers["type:x"]


def defined(header, body="pass"):
    """A function whose annotations are strings, because `exec` inherits the future import."""
    names = dict(NAMES)
    exec(f"{header}: {body}", names)  # noqa: S102 - the source comes from the tables of this file.
    return names["handle"]


@pytest.mark.parametrize(
    ("header", "input", "output"),
    [
        ("def handle(task)", None, None),
        ("def handle(task: Task) -> None", None, None),
        ("def handle(task: Any) -> object", None, None),
        ("def handle(text: str) -> str", None, None),
        ("def handle(data: bytes) -> bytes", None, None),
        ("def handle(text: str) -> str | None", None, None),
        ("def handle(text: str) -> Upload | str", None, None),
        ("def handle(text: str) -> Result", None, None),
        ("def handle(order: Order) -> Point", Order, Point),
        ("async def handle(words: list[str]) -> Order | None", list[str], Order | None),
        ("def handle(text: str) -> Awaitable[Order]", None, Order),
        ("def handle(text: str) -> AsyncIterator[Order]", None, None),
    ],
)
def test_the_annotations_give_the_validated_types(header, input, output):
    signature = register(defined(header)).signature
    assert (signature.input, signature.output) == (input, output)


@pytest.mark.parametrize(
    ("header", "output"),
    [
        ("def handle(text: str) -> Iterator[Order]", None),
        ("def handle(text: str) -> Iterable[Order]", None),
        ("async def handle(text: str) -> AsyncIterator[Order]", None),
        ("def handle(text: str) -> Generator[str, None, Order]", Order),
        ("def handle(text: str) -> Generator[Order, None, None]", None),
    ],
)
def test_the_output_of_a_generator_is_what_it_returns(header, output):
    assert register(defined(header, "yield")).signature.output == output


@pytest.mark.parametrize(
    ("parameters", "takes_job"),
    [
        ("text", False),
        ("text, job", True),
        ("text, context", True),
        ("text, context: SyncJob", True),
        ("text, context: Job | None = None", True),
        ("text, job: ImportedForTypeCheckers", True),
        ("text, retries=3", False),
        ("text, retries: int = 3", False),
    ],
)
def test_the_job_is_an_optional_second_parameter(parameters, takes_job):
    assert register(defined(f"def handle({parameters})")).signature.takes_job is takes_job


@pytest.mark.parametrize(
    ("header", "message"),
    [
        ("def handle()", "it must take the input"),
        ("def handle(*args)", "it must take the input"),
        ("def handle(job: Job)", "its first parameter is the job"),
        ("def handle(job)", "its first parameter is the job"),
        ("def handle(job, text)", "its first parameter is the job"),
        ("def handle(text: str, count: int)", "missing a required argument: 'count'"),
        ("def handle(text, job, more)", "missing a required argument: 'more'"),
        ("def handle(text, *, job)", "as its second parameter; missing a required"),
        ("def handle(order: Later)", "name 'Later' is not defined; define or import the type before the handler"),
        ("def handle(thing: Opaque)", "has no JSON Schema"),
        ("def handle(text) -> Opaque", "has no JSON Schema"),
    ],
)
def test_a_bad_signature_is_refused(header, message):
    with pytest.raises(TypeError, match=f"^handle can't be the handler of type:x: .*{message}"):
        register(defined(header))


def test_only_validated_types_need_pydantic(monkeypatch):
    monkeypatch.setitem(sys.modules, "pydantic", None)
    assert register(defined("def handle(text: str) -> bytes")).signature.input is None
    with pytest.raises(TypeError, match=r"its input type list\[str\] needs Pydantic 2: run `pip install pydantic`"):
        register(defined("def handle(words: list[str])"))


def test_an_annotation_may_name_a_local_type_behind_another_decorator():
    app = App()

    class Local(BaseModel):
        pass

    def logged(function):
        return wraps(function)(lambda *arguments: function(*arguments))

    @app.handler("type:x")
    @logged
    def handle(value: Local) -> Order:
        """Takes a value.

        Gives an order.
        """

    handler = app.handlers["type:x"]
    assert (handler.signature.input, handler.signature.output) == (Local, Order)
    assert handler.options == {"description": "Takes a value.\n\nGives an order."}


def test_the_description_is_the_option_or_the_docstring_of_a_function():
    documented = defined("def handle(task)", "'From the docstring.'")
    assert register(documented, description="From the option.").options == {"description": "From the option."}
    assert register(partial(defined("def handle(task)"))).options == {}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"concurency": 1}, "unknown option concurency"),
        ({"concurrency": -1}, "concurrency must be an integer"),
        ({"tags": "one"}, "tags must be a list of strings"),
        ({"types": "one"}, "types must be a list of strings"),
    ],
)
def test_a_bad_option_is_refused(options, message):
    with pytest.raises(TypeError, match=message):
        register(lambda task: None, **options)


def test_a_mailbox_has_one_handler():
    app = App()
    app.handler("type:x")(defined("def handle(task)"))
    with pytest.raises(ValueError, match="type:x has two handlers: handle and .*<lambda>"):
        app.handler("type:x")(lambda task: None)


def test_the_decorator_needs_a_mailbox():
    with pytest.raises(TypeError, match="the handler handle needs a mailbox"):
        App().handler(defined("def handle(task)"))
    for mailbox in "", "reply:ann":
        with pytest.raises(ValueError, match="the mailbox of a capability or an agent"):
            App().handler(mailbox)


@pytest.mark.parametrize(
    ("text", "module", "attribute", "file"),
    [
        ("support:hub", "support", "hub", None),
        ("agents.support", "agents.support", "app", None),
        ("agents/support.py:hub", "support", "hub", "agents/support.py"),
        ("c:/agents/support.py", "support", "app", "c:/agents/support.py"),
    ],
)
def test_a_target_is_a_module_or_a_file(text, module, attribute, file):
    file = file and Path(file).absolute()
    assert parse_target(text) == Target(file.parent if file else Path.cwd(), module, attribute, file)


@pytest.mark.parametrize(
    ("path", "folder", "module"),
    [
        ("src/shop/agents/support.py", "src", "shop.agents.support"),
        ("src/shop/agents/../support.py", "src", "shop.support"),
        ("src/shop/__init__.py", "src", "shop"),
        ("src/shop/scripts/support.py", "src/shop/scripts", "support"),
        ("my-project/support.py", "my-project", "support"),
    ],
)
def test_a_file_in_a_package_is_a_module_of_that_package(tmp_path, path, folder, module):
    for package in "src/shop", "src/shop/agents", "my-project":
        (tmp_path / package).mkdir(parents=True)
        (tmp_path / package / "__init__.py").touch()
    target = parse_target(str(tmp_path / path))
    assert (target.folder, target.module) == (tmp_path / folder, module)


@pytest.mark.parametrize("text", ["", ":app", "support:", ".support:app", "agents/support:app", "support:create()"])
def test_a_malformed_target_is_refused(text):
    with pytest.raises(CommandError, match="names no app: write module:app"):
        parse_target(text)


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("agent.py", True),
        ("package/tools.py", True),
        ("agenthub-data/000000000001.log", False),
        ("__pycache__/agent.cpython-311.pyc", False),
        (".#agent.py", False),
        (".venv/bin/script.py", False),
        ("any-name/bin/script.py", False),
        ("conda/lib/python3.11/os.py", False),
        ("lib/site-packages/package.py", False),
        ("node_modules/package/build.py", False),
    ],
)
def test_only_the_sources_of_the_project_cause_a_restart(tmp_path, path, expected):
    root = tmp_path / ".hidden-parent"
    (root / "conda/conda-meta").mkdir(parents=True)
    (root / "any-name").mkdir()
    for folder in root, root / "any-name":
        (folder / "pyvenv.cfg").touch()
    assert is_source(root / path, root) is expected
