"""Opens one wait, or passes it if the journal has its outcome."""

import math
from collections.abc import Iterator, Sequence
from typing import Any

from agenthub._base.errors import StepMisuse, Suspended
from agenthub._base.logs import log
from agenthub._steps.answerers import have_changed, require_answerers_level
from agenthub._steps.codecs import Codec
from agenthub._steps.ids import scope_of
from agenthub._steps.scope_failures import Failure
from agenthub._steps.warnings import describe_call, outdated_answer, refused_input
from agenthub._tasks.answers import Answered
from agenthub._tasks.step_errors import AnswerTimeout
from agenthub._workers.contents import check_suspension
from agenthub._workers.steps.arguments import checked_schema
from agenthub._workers.steps.branches import current_branch, loop_of
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.handing import in_turn
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.runners import Runner
from agenthub._workers.steps.scope import Scope
from agenthub._workers.steps.wait_span import trace_wait
from agenthub.v1 import session_pb2, stream_pb2, task_pb2

INVALID_INPUT = RecursionError, TypeError, ValueError
MAX_UNUSED_ANSWERS = 32
METHODS = {
    stream_pb2.WAIT_KIND_ASK: "ask",
    stream_pb2.WAIT_KIND_RECEIVE: "receive",
    stream_pb2.WAIT_KIND_TAKE: "take_inputs",
    stream_pb2.WAIT_KIND_SLEEP: "sleep",
}
OLD_JOURNAL = " in a task that has begun below feature level 5, or with an older SDK (see cluster.featureLevel)"


class Wait:
    """One call of `ask`, `receive`, `take_inputs` or `sleep`."""

    _call: Call

    def __init__(
        self,
        run: Run,
        scope: Scope,
        opened: stream_pb2.WaitOpened,
        codec: Codec,
        *,
        with_sender: bool = False,
        key: str = "",
    ) -> None:
        self._with_sender, self._key = with_sender, key
        self._run, self._scope, self._opened, self._codec = run, scope, opened, codec
        self._id, self._numbered_in = opened.id, current_branch()

    async def reach(self, runner: Runner) -> Any:
        run, scope = self._run, self._scope
        name = self._opened.input_name
        call = self._call = Call(self._id, "wait", name, (METHODS[self._opened.kind], name), self._key)
        if self._opened.kind == stream_pb2.WAIT_KIND_ASK:
            call.question = self._opened.question
        with run.lock:
            if not run.recorder.hold:
                self._withdraw_if_outdated()
            if is_admitted := run.admit(
                runner, scope, self._id, call.label, is_recorded=run.journal.has_ended(self._id)
            ):
                recorded = run.journal.wait_records.by_id.get(self._id)
                call.record_number = recorded.end_number if recorded else 0
                scope.enter(call, recorded, self._opened.sleeps_before)
                if call.branch is not scope.owner:
                    run.forgotten.note_call(call, call.branch)
                if not recorded and run.recorder.is_ordered and self._opened.HasField("question"):
                    scope.checks.without_key(call, self._opened.question.SerializeToString(), self._numbered_in)
        if not is_admitted:
            raise await run.suspended(runner)
        try:
            return await in_turn(scope, call, runner, self._outcome(runner))
        except Suspended:
            run.note_signal()
            raise
        finally:
            if run.traces.records_spans and self._opened.kind != stream_pb2.WAIT_KIND_TAKE:
                trace_wait(run, scope, call)

    def _withdraw_if_outdated(self) -> None:
        """Withdraws a recorded wait that has other answerers, unless an earlier run has acted on its outcome."""
        journal = self._run.journal
        recorded = journal.wait_records.by_id.get(self._id)
        if not recorded or not have_changed(recorded.opened.answerers, self._opened.answerers):
            return
        if frozenset(recorded.opened.answerers) == self._run.scripted_answerers:
            return
        if not recorded.end_number or (recorded.input_numbers and recorded.end_number > journal.progress_number):
            self._run.ends.withdraw(self._id)

    async def _outcome(self, runner: Runner) -> Any:
        run, is_refused = self._run, False
        await run.changes.start(runner, self._scope, self._call)
        await run.changes.await_questions(runner, self._scope, self._call)
        while True:
            inputs = await (self._inputs if run.recorder.is_ordered else self._inputs_in_version_1)(runner, is_refused)
            try:
                return self._value_of(inputs)
            except INVALID_INPUT as error:
                if self._was_accepted():
                    holds = run.changes.holds()
                    warning = outdated_answer(describe_call(*self._call.label), holds=holds)
                    with run.lock:
                        (run.hold if holds else run.recorder.warn)(warning)
                        run.recorder.check_not_held()
                log.warning("an answer is invalid, so task %s asks again: %s", run.aborted.task_id, error)
                is_refused = True

    async def _inputs(self, runner: Runner, is_refused: bool) -> Sequence[task_pb2.Input]:
        run, records = self._run, self._run.journal.wait_records
        if is_refused or self._id not in records.by_id:
            await self._open(runner)
        if not run.journal.has_ended(self._id):
            if self._opened.kind == stream_pb2.WAIT_KIND_RECEIVE:
                with run.lock:
                    self._scope.checks.receive(self._call)
            await run.block(runner, self._scope, self._call, self._id)
        with run.lock:
            if not (recorded := records.by_id.get(self._id)):
                raise self._scope.lose_wait(runner.cancellation)
            self._call.record_number = recorded.end_number
            return [records.taken_input(recorded, number) for number in recorded.input_numbers]

    async def _open(self, runner: Runner) -> None:
        run, scope, opened = self._run, self._scope, self._opened
        if opened.HasField("question"):
            opened.schema = self._suspension().schema
        else:
            opened.schema = checked_schema(self._codec)
        with run.lock:
            started = scope.turns.start(self._call)
        await runner.wait(started)
        with run.lock:
            run.check_can_wait(runner, scope)
            if opened.kind == stream_pb2.WAIT_KIND_ASK:
                self._check_question()
                run.idling.has_asked = True
            scope.is_muted = False
            opened.concurrent = self._call.is_concurrent
            stored = run.ends.open(opened)
        await runner.wait(stored)

    def _check_question(self) -> None:
        """A step that makes up another question in each of its runs would ask for ever."""
        run, scope, branch = self._run, self._scope, self._call.branch
        unused = run.journal.wait_records.answered.get(scope.id, set()) - scope.questions
        # Another thread may be about to ask the recorded question.
        is_certain = (branch is scope.owner or loop_of(branch)) and not scope.omits_calls
        if len(unused) > (0 if is_certain else MAX_UNUSED_ANSWERS) and not scope.turns.is_closed:
            for wait_id in unused:
                # So that a replay with a corrected handler can ask.
                run.recorder.discard(stream_pb2.Step(id=wait_id, state=stream_pb2.STEP_STATE_DISCARDED))
            raise run.fail(
                f"the step {scope.name!r} asks a different question than before its answer, because its function runs "
                "again after a wait: compute the question in an inner step"
            )

    async def _inputs_in_version_1(self, runner: Runner, is_refused: bool) -> Sequence[task_pb2.Input]:
        """The first wait that the journal lacks suspends the task."""
        run = self._run
        if self._id in run.journal.waits and not is_refused:
            answer = run.journal.waits[self._id]
            if not answer or answer.timed_out:
                return []
            recorded = run.journal.answerers.get(self._id, ())
            if self._id != run.journal.last_id or not have_changed(recorded, self._opened.answerers):
                return [answer]
        if self._opened.answerers:
            require_answerers_level(run.link.has_replay_level)
        # Such a journal does not record the answerers of a wait that takes an early input.
        if self._opened.answerers and self._opened.input_name:
            raise StepMisuse(f"`receive` can't have answerers{OLD_JOURNAL}")
        suspension = self._suspension()
        with run.lock:
            if run.admit(runner, self._scope, self._id, self._call.label, is_recorded=False):
                run.suspension = suspension
        raise await run.suspended(runner)

    def _suspension(self) -> session_pb2.Suspension:
        """Only for a new wait, because generating a schema is slow, and a long run passes many questions."""
        opened = self._opened
        if opened.kind == stream_pb2.WAIT_KIND_SLEEP:
            return session_pb2.Suspension(step=self._id, sleep_ms=opened.duration_ms)
        suspension = session_pb2.Suspension(
            step=self._id,
            question=opened.question,
            input_name=opened.input_name,
            answerers=opened.answerers,
            schema=checked_schema(self._codec),
            # The broker reads 0 as no timeout.
            timeout_ms=max(opened.duration_ms, 1) if opened.HasField("duration_ms") else 0,
        )
        check_suspension(self._run.link, suspension)
        return suspension

    def _value_of(self, inputs: Sequence[task_pb2.Input]) -> Any:
        kind, name = self._opened.kind, self._opened.input_name
        if kind == stream_pb2.WAIT_KIND_TAKE:
            return list(self._valid(inputs))
        if inputs:
            return self._returned(inputs[0])
        if kind != stream_pb2.WAIT_KIND_SLEEP:
            journal = self._run.journal
            text = f"the input {name!r} has not arrived in time" if name else "no answer has arrived in time"
            was_handled = self._id != journal.last_id and self._call.record_number < journal.last_number
            self._call.failure = Failure("timeout", self._id, AnswerTimeout(text), was_handled=was_handled)
        return None

    def _returned(self, given: task_pb2.Input) -> object:
        try:
            value = self._codec.decode(given.content)
        except INVALID_INPUT as error:
            with self._run.lock:
                self._run.recorder.warn(refused_input(given, error))
            raise
        return Answered(value, given.answered_by, given.on_behalf_of, given.at_ms) if self._with_sender else value

    def _was_accepted(self) -> bool:
        """Whether an earlier run has got the answer: it has recorded the hand-over, or a later call that was alone."""
        journal = self._run.journal
        with self._run.lock:
            waits = journal.wait_records.by_id
            if not (own := waits.get(self._id)):
                return False
            if self._call.entry or own.opened.concurrent:
                return self._call.entry is not None
            alone: dict[str, float] = {
                each: step.number for each, step in journal.steps.items() if not step.is_concurrent
            }
            alone |= {each: wait.end_number or math.inf for each, wait in waits.items() if not wait.opened.concurrent}
        return any(number > own.end_number and scope_of(each) == self._scope.id for each, number in alone.items())

    def _valid(self, inputs: Sequence[task_pb2.Input]) -> Iterator[Any]:
        for each in inputs:
            try:
                yield self._returned(each)
            except INVALID_INPUT as error:
                log.warning("task %s skips an invalid input %s: %s", self._run.aborted.task_id, repr(each.name), error)
