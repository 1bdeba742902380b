"""Imports the app that a target such as `support:app` or `agents/support.py` names."""

import importlib
import os
import sys
import traceback
from dataclasses import dataclass
from pathlib import Path

from agenthub._app.app import App
from agenthub._app.exits import FAILED, CommandError


@dataclass(frozen=True)
class Target:
    """Where to find an app."""

    folder: Path
    """The folder from which the module is imported, unless it is installed."""
    module: str
    attribute: str
    file: Path | None = None
    """The file, if the target is a path."""


def parse_target(text: str) -> Target:
    """The attribute defaults to `app`. Raises CommandError."""
    # A path on Windows may have a colon too.
    source, colon, attribute = text.rpartition(":")
    if not colon or attribute.endswith(".py"):
        source, attribute = text, "app"
    if attribute.isidentifier():
        if source.endswith(".py"):
            return target_of_file(Path(os.path.abspath(source)), attribute)
        if all(part.replace("-", "_").isidentifier() for part in source.split(".")):
            return Target(Path.cwd(), source, attribute)
    raise CommandError(f"{text!r} names no app: write module:app, package.module:app or path/file.py:app")


def target_of_file(file: Path, attribute: str) -> Target:
    """A file in a package is imported as a module of that package, so that it can import the other modules."""
    folder, names = file.parent, [] if file.stem == "__init__" else [file.stem]
    while folder.name.isidentifier() and (folder / "__init__.py").is_file():
        folder, names = folder.parent, [folder.name, *names]
    return Target(folder, ".".join(names) or file.stem, attribute, file)


def load_app(target: Target) -> App:
    """Raises CommandError if there is no such app, or if its module raises an exception."""
    if target.file and not target.file.is_file():
        raise CommandError(f"there is no file {target.file}")
    sys.path.insert(0, str(target.folder))
    try:
        module = importlib.import_module(target.module)
    except (Exception, SystemExit) as error:  # noqa: BLE001 - the module may raise anything.
        raise import_failure(target, error) from None
    source = getattr(module, "__file__", None) or target.module
    if target.file and Path(source).resolve() != target.file.resolve():
        raise CommandError(f"rename {target.file.name}, because the module {source} has the same name")
    app = getattr(module, target.attribute, None)
    if not isinstance(app, App):
        problem = (
            f"{target.attribute} in {source} has the type {type(app).__name__}, not agenthub.App"
            if hasattr(module, target.attribute)
            else f"{source} has no attribute {target.attribute}"
        )
        apps = [name for name, value in vars(module).items() if isinstance(value, App)]
        raise CommandError(f"{problem}; did you mean {apps[0]}?" if apps else problem)
    if not app.handlers:
        raise CommandError(f"{target.attribute} in {source} has no handlers: add one with `@app.handler`")
    return app


def import_failure(target: Target, error: BaseException) -> CommandError:
    if isinstance(error, ModuleNotFoundError) and f"{target.module}.".startswith(f"{error.name}."):
        return CommandError(f"there is no module {target.module} in {target.folder} or the installed packages")
    frames = error.__traceback__
    while frames and frames.tb_frame.f_globals.get("__name__", "").startswith((__name__, "importlib")):
        frames = frames.tb_next
    details = "".join(traceback.format_exception(type(error), error, frames))
    return CommandError(f"can't import {target.module}:\n{details.rstrip()}", FAILED)
