"""Records what a step gives to its graph besides its result: custom events, files, and items of a store in memory."""

import contextlib
from collections.abc import Iterator
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.config import get_config
from langgraph.runtime import Runtime, get_runtime

from agenthub._workers.job import Job
from agenthub.frameworks._shared.changes import stop_at_change
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks.langchain._files import changed_files, restore_files
from agenthub.frameworks.langchain._results import TAG, Results
from agenthub.frameworks.langchain._stores import observed

EFFECTS = "$effects"


class Effects:
    """Create it in the node, outside the step."""

    def __init__(self, job: Job, state: Any, results: Results) -> None:
        self._job, self._values, self._results = job, state, results
        self._runtime: Runtime[Any] = get_runtime()
        self._stored: dict[str, list[Any]] = {}
        self.configs: list[RunnableConfig] = [get_config()]
        """Where `get_stream_writer` and `get_store` look."""
        self.overrides: dict[str, Any] = {"stream_writer": self._write}
        """The fields that a runtime must have inside the step."""
        if store := observed(self._runtime.store, lambda write: self.note("items", write)):
            self.overrides["store"] = store

    @contextlib.contextmanager
    def observing(self) -> Iterator[None]:
        sections = [config["configurable"] for config in self.configs]
        places = [(each, key, value) for each in sections for key, value in each.items() if isinstance(value, Runtime)]
        for section, key, runtime in places:
            section[key] = runtime.override(**self.overrides)
        try:
            yield
        finally:
            for section, key, runtime in places:
                section[key] = runtime

    def note(self, kind: str, value: object) -> None:
        try:
            self._stored.setdefault(kind, []).append(self._results.dump(value))
        except (RecursionError, TypeError, ValueError) as error:
            raise refuse(self._job, f"the {kind} of a step can't be stored ({error}): use plain data") from None

    def added_to(self, result: Any) -> Any:
        effects = self._stored | ({"files": files} if (files := changed_files(self._values)) else {})
        if not effects:
            return result
        return (result if isinstance(result, dict) else {TAG: "plain", "value": result}) | {EFFECTS: effects}

    def take(self, stored: Any, *, is_replay: bool) -> Any:
        """Returns the step's own result, and repeats the effects if the step's function has not run."""
        if isinstance(stored, dict) and (effects := stored.pop(EFFECTS, None)) and is_replay:
            restore_files(effects.get("files", []))
            for event in self._results.load(effects.get("events", [])):
                self._runtime.stream_writer(event)
                if isinstance(event, dict) and event.get("type") in ("ui", "remove-ui"):
                    advice = "return them in a `Command`, or use `run_turn`"
                    stop_at_change(self._job, "the state of this run lacks pushed UI messages", advice)
            if store := self.overrides.get("store"):
                store.restore(self._results.load(effects.get("items", [])))
        return stored

    def _write(self, event: object) -> None:
        self.note("events", event)
        self._runtime.stream_writer(event)
