"""One run of an agent in a handler."""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Literal, Self

from agenthub._base.digests import digest
from agenthub._steps.notes import Note
from agenthub._steps.scope_failures import Continuation, Failure
from agenthub._workers.job import Job
from agenthub.frameworks._shared.calling import Function, dispatch
from agenthub.frameworks._shared.changes import note_invalid_response
from agenthub.frameworks._shared.fingerprints import Bindings, hashes_by_field, input_of, prompt_hash, subject_hash
from agenthub.frameworks._shared.identity import Identity, deps_budget
from agenthub.frameworks._shared.numbering import DepsHashes
from agenthub.frameworks._shared.options import Options
from agenthub.frameworks._shared.output import current_block
from agenthub.frameworks._shared.refusals import run_of
from agenthub.frameworks._shared.snapshots import ThoroughSnapshot
from agenthub.frameworks._shared.stalls import watched
from agenthub.frameworks._shared.state import fingerprint_of, state_for
from agenthub.frameworks._shared.steps import SILENT, FrameworkStep, IsPermanent, next_step_id, withdraw_output

Kind = Literal["model", "tool", "decision", "other"]


class AgentRun(Identity):
    """Its steps return coroutines on an event loop, and block in a thread.

    `prompt` tells the run from others of the agent. With `step_errors`, the errors of steps are also `StepError`s.
    `input` is the part of the prompt that a deployment does not change: no instructions, model or tools.
    Among equal prompts, `deps` and the values to which the program's `functions` are bound decide.
    `is_always_numbered` says that the adapter's keys have the run's number in replay version 1 too.
    """

    def __init__(
        self,
        job: Job,
        agent: str,
        prompt: object,
        options: Options,
        *,
        input: object = None,
        deps: object = None,
        functions: Iterable[object] = (),
        key: str = "",
        step_errors: bool = False,
        is_always_numbered: bool = False,
    ) -> None:
        self.job, self.options, self._step_errors = job, options, step_errors
        state = self._shared_state = state_for(job, deps, options.state)
        budget = deps_budget(job)
        functions, whole, deps = list(functions), deps, deps if state else budget.shortened(deps)
        bindings: Bindings = vars(run_of(job)).setdefault("agent_bindings", Bindings())
        subject = subject_hash(state.subject if state else [], functions, deps_budget(job))

        def hash_with(fingerprint: str) -> str:
            return f"{subject}.{digest(fingerprint, *map(bindings.hash_of, functions))[:8]}"

        def thorough_hash() -> str:
            if state:
                return hash_with(state.thorough_fingerprint())
            return hash_with("" if deps is whole else fingerprint_of([whole], ThoroughSnapshot))

        budgets = state.budgets if state else [budget]
        hashes = DepsHashes(
            hash_with(state.fingerprint if state else ""),
            thorough_hash,
            any(map(ThoroughSnapshot.completes, budgets)),
            [text for each in budgets for text in each.unread],
        )
        asked = prompt if input is None else input
        given = input_of([asked, state.subject if state else deps], functions, deps_budget(job))
        if state:
            names = prompt_hash([asked, state.names])[:8] if state.amounts else given.given
            given = given._replace(names=names, amounts=hashes_by_field(state.amounts), is_shared=state.is_shared)
        prompt = [prompt, None if state else deps]
        super().__init__(job, agent, prompt, hashes, given, key, is_always_numbered=is_always_numbered)
        self._scope = run_of(job).call_scope()
        self._is_silent = not (options.output or current_block.get())
        self._caller = state.delegate(self._scope.id) if state else None
        # The last response, and the steps that have succeeded since.
        self._turn: list[tuple[Kind, FrameworkStep]] = []
        # When the scope has got the last response: the number of its calls, and the schema in this run.
        self._calls_at_response, self._schema = 0, ""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def end(self) -> None:
        super().end()
        caller, self._caller = self._caller, None
        if caller:
            caller.delegations -= 1

    def model(
        self,
        name: str,
        function: Function,
        key: str = "",
        *,
        is_permanent: IsPermanent = None,
        watch: bool = True,
        has_state: bool = False,
        schema: str = "",
        is_retry: bool = False,
        note: Note | None = None,
    ) -> Any:
        """A call of a model. The function calls `Options.report_usage`, and `note_chunk` for each event.

        With `has_state`, the function may change the state, as a tool does. `schema` is a digest of the output type.
        `is_retry` says that the framework asks again because it has rejected the output in the last response.
        The record also gets the members of `note`.
        """
        is_new = is_retry and next_step_id(self.job, name, key) not in run_of(self.job).journal.progress.calls
        if is_new and self._calls_after_response():
            note_invalid_response(self.job, self._turn[0][1].name, self._scope)
        self._schema, note = schema, (note or {}) | ({"schema": schema} if schema else {})
        if self._is_silent:
            withdraw_output(self.job, name, key)
            note[SILENT] = True
        call = partial(watched, function, self.options.stall_timeout_s) if watch else function
        return dispatch(self._record("model", name, call, key, is_permanent, has_state=has_state, note=note))

    def tool(self, name: str, function: Function, key: str, *, is_permanent: IsPermanent = None) -> Any:
        return dispatch(self._record("tool", name, function, key, is_permanent))

    def decide(
        self,
        name: str,
        function: Function,
        key: str = "",
        *,
        is_permanent: IsPermanent = None,
        functions: Sequence[object] = (),
        hook: Function | None = None,
    ) -> Any:
        """A callback that may decide differently next time.

        A later run calls the `hook` if it lacks the step's changes in undeclared deps or in the closures of `functions`.
        """
        return dispatch(self._record("decision", name, function, key, is_permanent, functions=functions, hook=hook))

    def step(
        self,
        name: str,
        function: Function,
        key: str = "",
        *,
        is_permanent: IsPermanent = None,
        retry: bool | None = None,
    ) -> Any:
        """A step that does not depend on the last response."""
        return dispatch(self._record("other", name, function, key, is_permanent, retry))

    def has_changed_state(self) -> bool:
        """Whether the running step has changed a declared field."""
        return self._shared_state is not None and self._shared_state.has_changes(run_of(self.job).scope().id)

    def check_rejection(self, *, is_new: bool = False) -> None:
        """Applies `on_change` if an earlier run has gone past the last response, which this run rejects.

        That run may have rejected the response too. `is_new` says that it has not, and so does a changed schema.
        """
        if (is_new or self._has_other_schema()) and self._calls_after_response(was_accepted=is_new):
            note_invalid_response(self.job, self._turn[0][1].name, self._scope)

    def reject_response(self, error: BaseException, *, with_tools: bool = False) -> bool:
        """If the error ends the attempt, the next one requests the last response again, and decides about it again.

        Returns False if a tool has already acted on the response, because a new response would repeat that effect.
        If an earlier run has gone past the response, `on_change` applies.
        """
        self.check_rejection()
        kinds, run = [kind for kind, _ in self._turn], run_of(self.job)
        if "model" not in kinds or ("tool" in kinds and not with_tools):
            return False
        with run.lock:
            # Inner steps would keep their results for the old response.
            if any(kind != "other" and run.journal.has_records_in(step.id) for kind, step in self._turn[1:]):
                return False
        if later := self._calls_after_response():
            # The function of `on_change` must not run with the lock.
            run.changes.holds()
            on_change = partial(note_invalid_response, self.job, self._turn[0][1].name, self._scope)
            self._scope.failures.continuation = Continuation(later, run.journal.progress.calls, on_change)
        turn, self._turn = self._turn, []
        if self._shared_state:
            self._shared_state.expect_discards(self._scope.id)
        was_handled = not any(step.has_run or step.id == run.journal.last_id for _, step in turn)
        with run.lock:
            self._scope.prepare()
            for kind, step in turn:
                if kind != "other":
                    earlier = run.journal.rejections.get(step.id, 0)
                    self._scope.failures.add(
                        Failure("step", step.id, error, step.name, was_handled=was_handled, earlier_rejections=earlier)
                    )
        return True

    def accept_schema(self) -> None:
        """For a schema that may have changed, but decides about the last response as the recorded one does."""
        if self._turn:
            self._schema = self._turn[0][1].note.get("schema", "")

    def _has_other_schema(self) -> bool:
        return bool(self._turn) and self._turn[0][1].note.get("schema", self._schema) != self._schema

    def _calls_after_response(self, *, was_accepted: bool = False) -> set[str]:
        """The calls that an earlier run has made after the last response, and that this run has not reached."""
        run, turn = run_of(self.job), {step.id: step for _, step in self._turn}
        if not turn or (response := self._turn[0][1]).has_run:
            return set()
        with run.lock:
            # The calls after an error that has ended the earlier run say nothing about the response.
            if any(step.has_run and step.id in run.journal.tries for step in turn.values()):
                return set()
            later = [each for each in run.journal.calls_after(response.id) if each[0] not in turn]
            reached = self._scope.turns.order.calls - self._calls_at_response - (len(turn) - 1)
        # A concurrent call may belong to another branch.
        counts_all = was_accepted or self._has_other_schema()
        return {each for each, is_concurrent in later[max(reached, 0) :] if counts_all or not is_concurrent}

    async def _record(
        self,
        kind: Kind,
        name: str,
        function: Function,
        key: str,
        is_permanent: IsPermanent,
        retry: bool | None = None,
        *,
        has_state: bool = True,
        functions: Sequence[object] = (),
        hook: Function | None = None,
        note: Note | None = None,
    ) -> Any:
        is_model = kind == "model"
        step = FrameworkStep(self.job, name, function, key, is_model, self._step_errors, is_permanent, retry=retry)
        step.state = self._shared_state if has_state else None
        step.functions = functions
        # Another call would repeat the changes of declared state.
        step.hook = None if step.state and step.state.has_declared_fields else hook
        if note:
            step.new_note = note.copy
        return await self._call(kind, step)

    def _count_as_item(self, step: FrameworkStep) -> None:
        """Like the handler's own steps with keys, a loop may leave out the runs with other keys."""
        with run_of(self.job).lock:
            self._scope.prepare()
            due = self._scope.catch_up.due
            if any(
                each.name == step.name and not each.key.startswith(f"{self.suffix}/") for each in due.by_id.values()
            ):
                due.called("", ("step", step.name), step.key, is_own=True)

    async def _call(self, kind: Kind, step: FrameworkStep) -> Any:
        # A later run does not reach the steps inside a finished one.
        if run_of(self.job).scope().id != self._scope.id:
            return await step.call()
        if self.suffix.startswith("@") and not self._is_stored:
            self._count_as_item(step)
        own_note = step.new_note
        step.new_note = lambda: self._starts_to_store() | own_note()
        if step.calls_model:
            self._turn = []
        # The guardrail of the input may end after the response, but does not depend on it.
        turn = self._turn if step.calls_model or self._turn else []
        value = await step.call()
        self._note_stored(step.note)
        turn.append((kind, step))
        if step.calls_model:
            self._calls_at_response = self._scope.turns.order.calls
        return value
