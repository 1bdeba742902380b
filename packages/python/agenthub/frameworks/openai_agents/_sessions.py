"""Records the reads and writes of a session, so that each run sees the same history, and stores each item once."""

import functools
from typing import Any

from agenthub.frameworks.openai_agents._recording import Proxy


class RecordedSession(Proxy):
    def __getattr__(self, name: str) -> Any:
        value = super().__getattr__(name)
        # The SDK reads from the signature whether a method takes the run's context.
        is_step = name in ("get_items", "add_items", "pop_item", "clear_session")
        return functools.wraps(value)(functools.partial(self._step, name)) if is_step else value

    async def _step(self, method: str, *args: Any, **kwargs: Any) -> Any:
        async def call() -> Any:
            # A step that was cut off may have stored its items already.
            is_done = method == "add_items" and await self.target.get_items(limit=len(args[0]), **kwargs) == args[0]
            return None if is_done else await getattr(self.target, method)(*args, **kwargs)

        return await self.recording.step(f"session:{method}", call)
