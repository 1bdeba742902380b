"""Opens one wait, or passes it if the journal has its outcome."""

import math
from collections.abc import Iterator
from typing import Any

from agenthub._base.errors import Suspended
from agenthub._base.logs import log
from agenthub._steps.answerers import have_changed
from agenthub._steps.codecs import UNTYPED, Codec
from agenthub._steps.ids import scope_of
from agenthub._steps.mistakes import NO_ANSWER_TYPE, Mistake
from agenthub._steps.progress import WAIT_METHODS
from agenthub._steps.scope_failures import Failure
from agenthub._steps.warnings import describe_call, outdated_answer, refused_input
from agenthub._tasks.answers import Answered
from agenthub._tasks.step_errors import AnswerTimeout
from agenthub._workers.contents import check_suspension
from agenthub._workers.generated import repeatable
from agenthub._workers.steps.arguments import checked_schema
from agenthub._workers.steps.branches import current_branch, loop_of
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.handing import in_turn
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.runners import Runner
from agenthub._workers.steps.scope import Scope
from agenthub._workers.steps.wait_span import trace_wait
from agenthub.v1 import stream_pb2, task_pb2

INVALID_INPUT = RecursionError, TypeError, ValueError
MAX_UNUSED_ANSWERS = 32

Inputs = dict[int, task_pb2.Input]
"""By event number."""


def is_text(given: task_pb2.Input) -> bool:
    """Whether a handler would get text or bytes, which are true whatever they say."""
    return not given.content.HasField("json") or given.content.json.lstrip().startswith('"')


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
        lacks_type: bool = False,
    ) -> None:
        self._with_sender, self._key, self._lacks_type = with_sender, key, lacks_type
        self._run, self._scope, self._opened, self._codec = run, scope, opened, codec
        self._id, self._numbered_in = opened.id, current_branch()

    async def reach(self, runner: Runner) -> Any:
        run, scope = self._run, self._scope
        name = self._opened.input_name
        call = self._call = Call(self._id, "wait", name, (WAIT_METHODS[self._opened.kind], name), self._key)
        if self._opened.kind == stream_pb2.WAIT_KIND_ASK:
            call.question = self._opened.question
        with run.lock:
            if not run.recorder.hold:
                self._withdraw_if_outdated()
            if is_admitted := run.admit(runner, scope, call.label, is_recorded=run.journal.has_ended(self._id)):
                recorded = run.journal.wait_records.by_id.get(self._id)
                call.record_number = recorded.end_number if recorded else 0
                scope.enter(call, recorded, self._opened.sleeps_before)
                if call.branch is not scope.owner:
                    scope.forgotten.note_call(call, call.branch)
                if not recorded and self._opened.HasField("question"):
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
        if not recorded.end_number or (recorded.input_numbers and recorded.end_number >= journal.progress_number):
            self._run.ends.withdraw(self._id)

    async def _outcome(self, runner: Runner) -> Any:
        run, is_refused = self._run, False
        if self._call.is_gated:
            await run.changes.admit(runner, self._scope, self._call)
        elif self._call.record_number and self._call.is_concurrent:
            await run.changes.await_questions(runner, self._scope, self._call)
        if self._call.flaw:
            run.refuse(self._call.flaw)
        run.recorder.check_not_held()
        while True:
            inputs = await self._inputs(runner, is_refused)
            if self._lacks_type and any(map(is_text, inputs.values())) and not self._was_accepted():
                run.refuse(Mistake(NO_ANSWER_TYPE, is_recorded=True))
                run.recorder.check_not_held()
            try:
                return self._value_of(inputs)
            except INVALID_INPUT as error:
                if self._was_accepted():
                    run.changes.diverge(self._scope, outdated_answer(describe_call(*self._call.label)), cure="")
                    run.recorder.check_not_held()
                log.warning("an answer is invalid, so task %s asks again: %s", run.aborted.task_id, error)
                is_refused = True

    async def _inputs(self, runner: Runner, is_refused: bool) -> Inputs:
        run, records = self._run, self._run.journal.wait_records
        if is_refused or self._id not in records.by_id:
            await self._open(runner)
        if not run.journal.has_ended(self._id):
            if self._opened.kind == stream_pb2.WAIT_KIND_RECEIVE:
                with run.lock:
                    mistake = self._scope.checks.receive(self._call)
                if mistake:
                    run.refuse(mistake)
            await run.block(runner, self._scope, self._call, self._id)
        with run.lock:
            if not (recorded := records.by_id.get(self._id)):
                raise self._scope.lose_wait(runner.cancellation)
            self._call.record_number = recorded.end_number
            return {number: records.taken_input(recorded, number) for number in recorded.input_numbers}

    async def _open(self, runner: Runner) -> None:
        run, scope, opened = self._run, self._scope, self._opened
        # Only for a new wait, because generating a schema is slow, and a long run passes many questions.
        opened.schema = checked_schema(self._codec)
        if opened.HasField("question"):
            check_suspension(run.link, opened)
        with run.lock:
            if self._call.is_immediate:
                # The recorded answer was refused, so the call has to wait after all.
                self._call.is_immediate = self._call.was_alone = False
                scope.turns.enter(self._call, scope.owner)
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

    def _value_of(self, inputs: Inputs) -> Any:
        kind, name = self._opened.kind, self._opened.input_name
        if kind == stream_pb2.WAIT_KIND_TAKE:
            return list(self._valid(inputs))
        if inputs:
            return self._returned(*next(iter(inputs.items())))
        if kind != stream_pb2.WAIT_KIND_SLEEP:
            journal = self._run.journal
            text = f"the input {name!r} has not arrived in time" if name else "no answer has arrived in time"
            was_handled = self._id != journal.last_id and self._call.record_number < journal.last_number
            self._call.failure = Failure("timeout", self._id, AnswerTimeout(text), was_handled=was_handled)
        return None

    def _returned(self, number: int, given: task_pb2.Input) -> object:
        try:
            codec, content = self._answer_codec(), given.content
            payload = (content.json or content.text).encode()
            value = repeatable(self._run, str(number), codec.model, lambda: codec.decode(content), payload)
        except INVALID_INPUT as error:
            with self._run.lock:
                self._run.recorder.warn(refused_input(given, error))
            raise
        return Answered(value, given.answered_by, given.on_behalf_of, given.at_ms) if self._with_sender else value

    def _answer_codec(self) -> Codec:
        """The handler may have got its `answer` after the question was asked."""
        recorded = self._run.journal.wait_records.by_id.get(self._id)
        is_unchecked = self._call.question is not None and recorded and not recorded.opened.schema
        if is_unchecked and type(self._codec) is Codec and self._codec is not UNTYPED:
            return (
                self._codec
                if self._run.recorder.began_in_version_1 or self._was_accepted()
                else self._codec.without_broker()
            )
        return self._codec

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

    def _valid(self, inputs: Inputs) -> Iterator[Any]:
        for number, each in inputs.items():
            try:
                yield self._returned(number, each)
            except INVALID_INPUT as error:
                log.warning("task %s skips an invalid input %s: %s", self._run.aborted.task_id, repr(each.name), error)
