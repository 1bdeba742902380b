"""The step in which an adapter records a JSON value or an error, together with the changes of state."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from agenthub._steps.notes import Note, note_of, with_note, without_note
from agenthub._tasks.step_errors import StepError
from agenthub._workers.job import Job
from agenthub._workers.step_methods import adapter_step
from agenthub._workers.steps.outcomes import recorded_error
from agenthub.frameworks._shared import closures
from agenthub.frameworks._shared.calling import Function, dispatch, resolved, setting
from agenthub.frameworks._shared.errors import carrier_of, own_error, take_note
from agenthub.frameworks._shared.identity import snapshot_types
from agenthub.frameworks._shared.output import block_around_step, current_block
from agenthub.frameworks._shared.refusals import is_signal, run_of
from agenthub.frameworks._shared.repeats import call_again, report_lost_change
from agenthub.frameworks._shared.snapshots import Snapshot
from agenthub.frameworks._shared.state import State
from agenthub.v1 import task_pb2

# The tokens of a call are unknown before it. With any estimate, the call is subject to the budget and the throttles.
NOMINAL_ESTIMATE = 1
# In the note of a model step: the agent has had no `output`, so any chunks of the step are the program's own.
SILENT = "silent"

IsPermanent = Callable[[Exception], bool] | None


def recorded_step(
    job: Job,
    name: str,
    function: Function,
    key: str = "",
    *,
    calls_model: bool = False,
    step_errors: bool = False,
    is_permanent: IsPermanent = None,
) -> Any:
    """Like `Job.step`, but an error keeps its class. With `step_errors`, the error is also a `StepError`."""
    return dispatch(FrameworkStep(job, name, function, key, calls_model, step_errors, is_permanent).call())


def next_step_id(job: Job, name: str, key: str) -> str:
    run = run_of(job)
    with run.lock:
        return run.call_scope().prepare().peek(name, key)


def is_recorded(job: Job, name: str, key: str = "") -> bool:
    """Whether the next step with this name and key would get its outcome from the journal."""
    return next_step_id(job, name, key) in run_of(job).journal.steps


def recorded_note(job: Job, name: str, key: str) -> Note:
    """The note in the record of the next step with this name and key. Empty without a record."""
    step = run_of(job).journal.steps.get(next_step_id(job, name, key))
    return note_of(step) if step else {}


def withdraw_output(job: Job, name: str, key: str) -> None:
    """Takes back what an agent has emitted in the next step with this name and key, before it lost its `output`.

    Readers would otherwise keep the beginning of an answer, and a chat page would show that instead of the result.
    """
    run, step_id = run_of(job), next_step_id(job, name, key)
    with run.lock:
        step = run.journal.steps.get(step_id)
        if step and step.chunks and not step.error and SILENT not in note_of(step):
            run.journal.steps[step_id] = replace(step, chunks=())
            if run.journal.chunks.has_uncommitted(step_id):
                # After a sleep, readers discard the output only at a new run, and only if this run has emitted.
                run.output.add_chunk(task_pb2.Content(text=""))
                run.idling.restarts = True


def was_kept_by_step_replay(job: Job, name: str, key: str) -> bool:
    """Whether the next step with this name and key has a record from before a replay from a later step."""
    journal = run_of(job).journal
    step = journal.steps.get(next_step_id(job, name, key))
    return step is not None and step.number < journal.step_replay_number


@dataclass
class FrameworkStep:
    job: Job
    name: str
    function: Function
    key: str
    calls_model: bool
    step_errors: bool
    is_permanent: IsPermanent
    state: State | None = None
    new_note: Callable[[], Note] = dict
    retry: bool | None = None
    functions: Sequence[object] = ()
    """Those whose closures the hook may fill."""
    hook: Function | None = None
    """What a later run calls if it lacks the step's changes in memory."""

    id: str = field(default="", init=False)
    has_run: bool = field(default=False, init=False)
    note: Note = field(default_factory=dict, init=False)
    """What the record has besides the outcome."""
    _carrier: StepError | None = field(default=None, init=False)
    _enclosed: dict[type[Snapshot], dict[str, str]] = field(default_factory=dict, init=False)
    _raised: Exception | None = field(default=None, init=False)

    async def call(self) -> Any:
        self.id, error = next_step_id(self.job, self.name, self.key), None
        try:
            value, self.note = without_note(await resolved(self._step()))
        except StepError as failure:
            self.note = take_note(self.job, failure)
            raised = self._raised if self._carrier in (failure, failure.__cause__) else None
            error = own_error(self.job, failure, raised, self.note, step_errors=self.step_errors)
        finally:
            if self.state:
                self.state.end(self.id, self.note if error is None else None)
        if self.state and not self.has_run and "state" in self.note:
            self.state.replay(self.id, self.name, self.note, has_failed=error is not None)
        if self.hook and not self.has_run:
            await self._repeat(self.hook, has_failed=error is not None)
        if error is not None:
            raise error
        return value

    async def _repeat(self, hook: Function, *, has_failed: bool) -> None:
        filled, edited = recorded = self.note.get("filled", {}), self.note.get("edited", {})

        def hashes() -> object:
            if not self.state:
                return recorded
            return filled and self.state.hashes_of(filled), edited and self.state.thorough_hashes_of(edited)

        def lacks_changes() -> bool:
            changes, kinds = self.note.get("closures", {}), snapshot_types(self.job)
            return hashes() != recorded or any(closures.lost(changes, self.functions, kind) for kind in kinds)

        if not lacks_changes():
            return
        before = hashes()
        try:
            await call_again(self.job, self.id, self.name, hook)
        except Exception as error:
            # The recorded outcome stands, but the agent must not continue with half of the changes.
            if is_signal(error) or (lacks_changes() and not has_failed):
                raise
        if before == hashes() != recorded:
            await report_lost_change(self.job, self.name)

    def _step(self) -> object:
        return adapter_step(
            self.job,
            "model" if self.calls_model else "framework",
            self.name,
            # A lambda runs on the caller's event loop.
            lambda: dispatch(self._try()),
            key=self.key,
            retry=self.retry,
            cost=NOMINAL_ESTIMATE if self.calls_model else None,
        )

    async def _try(self) -> object:
        run = run_of(self.job)
        self.id, self.has_run = run.scope().id, True
        if self.calls_model:
            # Otherwise a call that fails would count with the estimate.
            self.job.report_cost(0)
        if self.state:
            self.state.begin(self.id, self.name, repeats=bool(self.hook))
        if self.hook and not self._enclosed:
            self._enclosed = {kind: closures.hashes_of(self.functions, kind) for kind in snapshot_types(self.job)}
        try:
            with setting(block_around_step, current_block.get()):
                value = await resolved(self.function())
        except Exception as error:
            if not (recorded := recorded_error(run, run.scope(), error)):
                raise
            recorded.permanent |= bool(self.is_permanent and self.is_permanent(error))
            self._raised = error
            self._carrier = await carrier_of(self.job, error, recorded, self._note(), step_errors=self.step_errors)
            raise self._carrier from error
        return with_note(value, self._note())

    def _note(self) -> Note:
        changed: dict[str, str] = {}
        # The hash of a sample comes last. So a record has a thorough one only if the sample hides the change.
        for kind, before in self._enclosed.items():
            changed |= closures.changed(before, self.functions, kind)
        return (
            self.new_note()
            | ({"closures": changed} if changed else {})
            | (self.state.changes(self.id) if self.state else {})
        )
