"""The files that Deep Agents keeps in a graph's state. Its tools write them without returning an update."""

import base64
import importlib
import sys
from collections.abc import Iterator
from typing import Any


def changed_files(state: Any) -> list[list[str | None]]:
    """The path and the Base64 content of each file that the running node has written, or None if it has deleted it."""
    files = state.get("files")
    if "deepagents" not in sys.modules or not isinstance(files, dict) or not all(map(is_file, files.values())):
        return []
    before = {path: each.get("modified_at", "") for path, each in files.items() if path.startswith("/")}
    backend = state_backend()
    now = dict(modification_times(backend, "/"))
    written = backend.download_files(
        sorted((path for path in now if now[path] != before.get(path)), key=now.__getitem__)
    )
    deleted = [[path, None] for path in before if path not in now]
    return [*deleted, *([each.path, base64.b64encode(each.content).decode()] for each in written)]


def restore_files(changes: list[Any]) -> None:
    for path, content in changes:
        if content is None:
            state_backend().delete(path)
        else:
            state_backend().upload_files([(path, base64.b64decode(content))])


def is_file(value: object) -> bool:
    return isinstance(value, dict) and isinstance(value.get("content"), str | list)


def state_backend() -> Any:
    """Deep Agents is optional, and slow to import."""
    return importlib.import_module("deepagents.backends").StateBackend()


def modification_times(backend: Any, folder: str) -> Iterator[tuple[str, str]]:
    for each in backend.ls(folder).entries:
        if each["is_dir"]:
            yield from modification_times(backend, each["path"])
        else:
            yield each["path"], each["modified_at"]
