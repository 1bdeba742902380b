"""What the parts of the adapter know about one run of an agent."""

import itertools
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from pydantic_ai import RunContext, TextPart, ToolCallPart, UserPromptPart

from agenthub._steps.ids import idempotency_key
from agenthub._workers.current import current_job
from agenthub._workers.steps.branches import current_branch
from agenthub.frameworks._keys import state_of
from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.options import Options
from agenthub.frameworks._shared.output import Output
from agenthub.frameworks._shared.refusals import began_in_version_1, run_of
from agenthub.frameworks._shared.steps import is_recorded, next_step_id
from agenthub.frameworks.pydantic_ai._deadline import Clock, TimedRun, starting_clock
from agenthub.frameworks.pydantic_ai._names import UNNAMED, counted_name
from agenthub.frameworks.pydantic_ai._showing import Showing

# The member of a step's result for what Pydantic AI's own form lacks.
EXTRAS = "$pydantic_ai"
# In place of the id of a tool call.
MODEL_CALL = None


@dataclass
class GuardedCall:
    """A call of a model or a tool, while the program's hooks run around its step."""

    was_blocked: bool
    """Whether the hooks of an earlier run have prevented the step."""
    has_failed_before: bool = False
    """Whether an error of the hooks has ended an earlier run here."""
    has_step: bool = False
    signal: Exception | None = None
    """An error of the step that is meant for the worker, and that no hook may handle."""


class Run:
    """Gives each operation a step name and a key that are the same in every run of the handler."""

    def __init__(self, agent: str, options: Options, ctx: RunContext[Any]) -> None:
        self.job, self.agent, self.id, self.usage = current_job(), agent, ctx.run_id, ctx.usage
        self.outer = current_run.get()
        """The run whose tool, hook or output function has started this one."""
        self.began_in_version_1 = began_in_version_1(self.job)
        self.clock = starting_clock.get(Clock(None))
        self.peers = state_of(self.job, "", Peers)
        self.calls: dict[str | None, GuardedCall] = {}
        self.approved: dict[str, str] = {}
        """By call id: the key that the question has named, and that the step must get."""
        self.asked: set[str] = set()
        """The ids in the last response about which this run has asked."""
        self.validated: dict[tuple[str, str], dict[str, Any]] = {}
        """By tool and the model's JSON: the validated arguments, for a function `answerers`."""
        self.functions: list[object] = []
        """Those of the tools. What they enclose may be all that tells this run from another."""
        self.callbacks: list[object] = []
        """The known functions that run in the steps of decisions."""
        self.tool_names: set[str] = set()
        """As steps have them, without the prefixes of wrapper toolsets."""
        self.last_calls: list[ToolCallPart] = []
        """Those of the last response."""
        self.rejected: dict[str, Exception] = {}
        """By place: why arguments or an output in the last response are invalid."""
        self.output_errors: dict[str, Exception] = {}
        """By place: why an output that has a record is no longer valid."""
        self.has_acted = False
        """Whether a tool has accepted a call of the last response."""
        self.options: Options = options.inheriting(self.outer.options) if self.outer else options
        self.showing: Showing = Showing(
            Output(self.job, options.output, self.outer.showing.output if self.outer else None)
        )
        self._deps, self._model, self._input = ctx.deps, ctx.model.model_name, input_of(ctx)
        self._upcoming_keys: dict[str, str] = {}

    @cached_property
    def steps(self) -> TimedRun:
        """Created late, because nothing ends a run whose preparation fails."""
        agent = "" if self.agent == UNNAMED else self.agent
        prompt = [self._model, *self._input]
        return TimedRun(
            self.job, agent, prompt, self.options, input=self._input, deps=self._deps, functions=self.functions
        )

    @contextmanager
    def running(self) -> Iterator[None]:
        with self.steps, setting(current_run, self):
            self.peers.running.add(self)
            try:
                yield
            finally:
                self.peers.running.discard(self)

    def next_step(self, name: str, place: str = "") -> tuple[str, str]:
        """The name and the key. Concurrent steps of one name need a `place`, such as the id of their tool call."""
        if place:
            return name, self.steps.call_key(self._qualified(place), name)
        step = self.upcoming_step(name)
        del self._upcoming_keys[name]
        return step

    def has_record(self, name: str, place: str = "") -> bool:
        """Whether the step that `next_step` would name has a record."""
        if place:
            return self._is_in_turn(name, self.steps.peek_call_key(self._qualified(place), name))
        return is_recorded(self.job, *self.upcoming_step(name))

    def next_call_key(self, call_id: str) -> str:
        return self.approved.pop(call_id, "") or self.steps.call_key(self._qualified(call_id))

    def upcoming_call_key(self, call_id: str) -> str:
        return self.approved.get(call_id) or self.steps.peek_call_key(self._qualified(call_id))

    def recorded_tool(self, name: str, call_id: str) -> str | None:
        """The name under which an earlier run has executed the call, if it has."""
        key = self.upcoming_call_key(call_id)
        return next((each for each in (name, *self.tool_names) if self._is_in_turn(f"tool:{each}", key)), None)

    def has_tried_tool(self, name: str, call_id: str) -> bool:
        """Whether the call has failed in an earlier run."""
        key = self.upcoming_call_key(call_id)
        return any(self.has_failed(f"tool:{each}", key) for each in (name, *self.tool_names))

    def has_failed(self, name: str, key: str) -> bool:
        """Whether the next step with this name and key has ever failed."""
        return next_step_id(self.job, name, key) in run_of(self.job).journal.tries

    def upcoming_step(self, name: str) -> tuple[str, str]:
        if name not in self._upcoming_keys:
            self._upcoming_keys[name] = self.steps.counted_key(name)
        return counted_name(name, self.agent), self._upcoming_keys[name]

    def _is_in_turn(self, name: str, key: str) -> bool:
        """Whether the step has a record from before the next response, which may repeat the id of a call."""
        steps = run_of(self.job).journal.steps
        step, end = (steps.get(next_step_id(self.job, *each)) for each in ((name, key), self.upcoming_step("model")))
        return step is not None and (end is None or step.number < end.number)

    def _qualified(self, place: str) -> str:
        return place if self.agent == UNNAMED else f"{self.agent}/{place}"


class Peers:
    """The runs of all agents in one execution of a handler or of a step."""

    def __init__(self) -> None:
        self.running: set[Run] = set()
        self.numbers = itertools.count()
        self.openings: set[str] = set()
        """The digests of the runs' first requests."""
        self.foreign_openings: set[str] = set()
        """The recorded digests that runs have found in place of their own."""


current_run: ContextVar[Run | None] = ContextVar("agenthub.pydantic_ai.current_run", default=None)
consulting_run: ContextVar[Run | None] = ContextVar("agenthub.pydantic_ai.consulting_run", default=None)
"""Set while a step gives the deferred calls of this run to the handlers of its agent."""


def input_of(ctx: RunContext[Any]) -> list[object]:
    parts = (part for message in ctx.messages for part in message.parts)
    return [ctx.prompt, *(part.content for part in parts if isinstance(part, UserPromptPart | TextPart))]


def stable_id() -> str | None:
    """A UUID that every run of the handler gets again. Concurrent branches get none, because they might swap theirs."""
    job = current_job()
    if (run := run_of(job)).scope().owner is not current_branch():
        return None
    number = next(state_of(job, "", Peers).numbers)
    key = idempotency_key(run.delivery, run.scope().id, run.recorder.key_namespace)
    return str(uuid.uuid5(uuid.NAMESPACE_OID, f"{key}/{number}"))
