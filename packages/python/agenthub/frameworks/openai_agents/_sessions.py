"""Records the reads and writes of a session, so that each run sees the same history, and stores each item once."""

import functools
import json
from collections import deque
from typing import Any

from agenthub._base.digests import digest
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks.openai_agents._proxies import Proxy, call_program
from agenthub.frameworks.openai_agents._recording import Recording

# As a limit, this overrides the session's own.
ALL_ITEMS = 2**31 - 1
SEARCH_DEPTH = 4


def recorded_session(recording: Recording, session: Any, *, is_in_agent_tool: bool) -> Proxy:
    steps = SessionSteps(recording, session, is_in_agent_tool=is_in_agent_tool)
    names = (name for name in ("get_items", "add_items", "pop_item", "clear_session") if hasattr(session, name))
    # The SDK reads from the signature whether a method takes the run's context.
    methods = {name: functools.wraps(getattr(session, name))(functools.partial(getattr(steps, name))) for name in names}
    return Proxy(session, **methods)


class SessionSteps:
    """A session in memory loses its items with the handler or the process, so a replay repeats the writes to it."""

    def __init__(self, recording: Recording, session: Any, *, is_in_agent_tool: bool) -> None:
        self._recording, self._session, self._is_in_agent_tool = recording, session, is_in_agent_tool
        # The end of the history, as far as this run knows it.
        self._known: list[Any] = []
        self._is_restoring = False

    async def get_items(self, *args: Any, **options: Any) -> Any:
        items, _ = await self._step("get_items", self._session.get_items, *args, **options)
        self._known = list(items)
        return items

    async def add_items(self, items: list[Any], **options: Any) -> None:
        if items:
            memory, is_replayed = await self._step("add_items", self._add_once, items, options)
            self._known += items
            # A database is not refilled, because somebody may have deleted the history on purpose.
            if is_replayed and memory:
                await self._restore(items, memory, options)

    async def pop_item(self, **options: Any) -> Any:
        del self._known[-1:]
        return await self._remove("pop_item", options)

    async def clear_session(self, **options: Any) -> None:
        self._known.clear()
        await self._remove("clear_session", options)

    async def _remove(self, method: str, options: dict[str, Any]) -> Any:
        removed, is_replayed = await self._step(method, getattr(self._session, method), **options)
        if is_replayed and self._is_restoring:
            await call_program(getattr(self._session, method), **options)
        return removed

    async def _step(self, method: str, function: Any, *args: Any, **options: Any) -> tuple[Any, bool]:
        """The result, and whether it comes from the journal."""
        name, is_replayed = f"session:{method}", True

        async def call() -> Any:
            nonlocal is_replayed
            is_replayed = False
            return await call_program(function, *args, **options)

        return await self._recording.run.step(name, call, self._recording.next_key(name)), is_replayed

    async def _add_once(self, items: list[Any], options: dict[str, Any]) -> dict[str, Any] | None:
        """For a session in memory, the result tells a later run whether the session lacks the items."""
        count = len(items)
        # A step that was cut off may have stored its items already. A user may also have repeated a message.
        done = items
        while self._known[-len(done) :] == done:
            done = done + items
        before = await self._read(len(done), options)
        if before[-len(done) :] != done:
            await call_program(self._session.add_items, items, **options)
        if not is_in_memory(self._session, items[-1]):
            return None
        if self._is_in_agent_tool:
            problem = "a later run can't restore the session of `as_tool`, which is in memory"
            raise refuse(self._recording.job, f"{problem}: use a database that all workers share")
        history = await self._read(ALL_ITEMS, options)
        follows = None if before[-count:] == items else hash_of(before[-count:])
        return {"size": len(history), "follows": follows}

    async def _restore(self, items: list[Any], memory: dict[str, Any], options: dict[str, Any]) -> None:
        history = await self._read(ALL_ITEMS, options)
        # A session that drops its oldest items does not grow.
        is_next = hash_of(history[-len(items) :]) == memory["follows"]
        self._is_restoring = len(history) < memory["size"] or (
            is_next and (self._is_restoring or items[-1] not in history)
        )
        if self._is_restoring:
            await call_program(self._session.add_items, items, **options)

    async def _read(self, limit: int, options: dict[str, Any]) -> list[Any]:
        return list(await call_program(self._session.get_items, limit=limit, **options))


def is_in_memory(holder: Any, item: object, depth: int = SEARCH_DEPTH) -> bool:
    """Whether the session has the item in a list, or uses SQLite without a file."""
    if isinstance(holder, str):
        return holder == ":memory:"
    if isinstance(holder, list | deque | tuple):
        return any(type(each) in (dict, str) and each in (item, ":memory:") for each in list(holder)[::-1])
    parts = holder if isinstance(holder, dict) else getattr(holder, "__dict__", {})
    return depth > 0 and any(is_in_memory(each, item, depth - 1) for each in list(parts.values()))


def hash_of(items: list[Any]) -> str:
    return digest(json.dumps(items, sort_keys=True, default=str))
