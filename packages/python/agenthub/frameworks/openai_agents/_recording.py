"""What the wrappers of models, tools and sessions share."""

import asyncio
import threading
from collections import Counter
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any
from weakref import ref

from agenthub._base.errors import StepMisuse
from agenthub._base.event_loops import running_loop
from agenthub._workers.job import Job
from agenthub.frameworks._keys import bounded_key, state_of
from agenthub.frameworks._steps import record

LOCK = threading.Lock()

current_recording: ContextVar["Recording | None"] = ContextVar("agenthub.current_recording", default=None)


def no_callers(_agent: str) -> list[object]:
    """The list gets the task or thread that has made each call of the agent, or None if the call has ended."""
    return []


class Recording:
    """The steps of one call of the runner. Their keys begin with the first agent's name, and `#2` in its second call."""

    def __init__(self, job: Job, agent_name: str) -> None:
        self.job = job
        self.outer = outer if (outer := current_recording.get()) and outer.job is job else None
        """The recording whose tool, guardrail or hook has made the call."""
        self.is_guarded = False
        """Whether output guardrails apply to the current agent."""
        self._counts: Counter[str] = Counter()
        name = self.outer.key(agent_name) if self.outer else agent_name
        self._callers = state_of(job, name, no_callers)
        # A weak reference, because a task refers to its job.
        caller = ref(asyncio.current_task() if running_loop() else threading.current_thread())
        with LOCK:
            # The order of the calls is the same in every run only if one task or thread makes them.
            if any(each not in (None, caller) for each in self._callers):
                raise StepMisuse(
                    f"concurrent branches run the agent {agent_name!r}, so a later run could mix up their steps: "
                    "give each branch an `agent.clone(name=...)`, or put each branch into a step with its own key"
                )
            self._index = len(self._callers)
            self._callers.append(caller)
        self._prefix: str = f"{name}#{self._index + 1}" if self._index else name

    def key(self, call_id: object) -> str:
        """The SDK refuses a call id that is repeated within a run, but another run may use the same id."""
        return bounded_key(f"{self._prefix}/{call_id}")

    async def step(self, name: str, function: Callable[[], object], call_id: str = "") -> Any:
        self._counts[name] += 1
        key = self.key(call_id or self._counts[name])
        return await record(self.job, name, function, key, calls_model=name == "model")

    def end(self) -> None:
        self._callers[self._index] = None


class Proxy:
    """Has the class and the attributes of its target, because the SDK treats its own classes specially."""

    def __init__(self, target: Any, recording: Recording) -> None:
        self.target, self.recording = target, recording

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        return self.target.__class__

    def __getattr__(self, name: str) -> Any:
        # While a proxy is being copied, it has no target.
        return getattr(object.__getattribute__(self, "target"), name)
