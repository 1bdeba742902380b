"""The calls that suspend a task until an answer, a named input or a time, and return at once in later runs."""

import math
from datetime import timedelta
from functools import partial
from typing import Any

from agenthub._base.logs import log
from agenthub._payloads.schemas import Schema
from agenthub._steps.codecs import UNTYPED, Codec
from agenthub._tasks.content import Content
from agenthub._tasks.step_errors import AnswerTimeout
from agenthub._workers.contents import check_suspension, checked_content
from agenthub._workers.steps.arguments import check_label, checked_codec, checked_schema, wait_ms
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.runners import Runner
from agenthub._workers.steps.scope import Scope
from agenthub.v1 import session_pb2, task_pb2

Timeout = float | timedelta | None


def ask(run: Run, question: object, answer: Schema | None, timeout_s: Timeout) -> Any:
    """Like `Job.ask`."""
    scope = run.handler_scope("`ask`")
    suspension, codec = question_of(run, question, answer, timeout_s)
    with run.lock:
        suspension.step = scope.ids.ask(Content(suspension.question))
    return run.dispatch(scope, "job.ask(...)", partial(reach, run, scope, suspension, codec))


def receive(run: Run, name: str, answer: Schema | None, timeout_s: Timeout) -> Any:
    """Like `Job.receive`."""
    scope = run.handler_scope("`receive`")
    check_label(name, "the name of an input", required=True)
    suspension, codec = question_of(run, f'Waiting for the input "{name}"', answer, timeout_s)
    with run.lock:
        suspension.step, suspension.input_name = scope.ids.receive(name), name
    return run.dispatch(scope, f"job.receive({name!r})", partial(reach, run, scope, suspension, codec))


def sleep(run: Run, duration: float | timedelta, key: str) -> Any:
    """Like `Job.sleep`."""
    scope = run.handler_scope("`sleep`")
    check_label(key, "the key of a sleep")
    suspension = session_pb2.Suspension(sleep_ms=wait_ms(duration, "the duration of a sleep"))
    with run.lock:
        suspension.step = scope.ids.sleep(key)
    return run.dispatch(scope, "job.sleep(...)", partial(reach, run, scope, suspension, UNTYPED))


def question_of(
    run: Run, question: object, answer: Schema | None, timeout_s: Timeout
) -> tuple[session_pb2.Suspension, Codec]:
    codec = checked_codec(answer, "answer")
    # The broker reads 0 as no timeout.
    timeout_ms = 0 if timeout_s is None or timeout_s == math.inf else max(wait_ms(timeout_s, "timeout_s"), 1)
    content = checked_content(run.link, question, "question")
    return session_pb2.Suspension(question=content, timeout_ms=timeout_ms), codec


async def reach(run: Run, scope: Scope, suspension: session_pb2.Suspension, codec: Codec, runner: Runner) -> Any:
    """Returns the value of a wait that has ended. Otherwise ends the handler."""
    journal, step_id = run.journal, suspension.step
    if step_id in journal.waits:
        with run.lock:
            is_admitted = run.admit(runner, scope, step_id, is_recorded=True)
        try:
            if is_admitted:
                return value_of(journal.waits[step_id], suspension, codec)
        except AnswerTimeout as timeout:
            with run.lock:
                scope.record_timeout(step_id, timeout, was_handled=step_id != journal.last_id)
            raise
        except (RecursionError, TypeError, ValueError) as error:
            log.warning("an answer is invalid, so task %s asks again: %s", run.aborted.task_id, error)
    # Only now, because generating a schema is slow, and a long run passes many questions.
    suspension.schema = checked_schema(codec)
    check_suspension(run.link, suspension)
    with run.lock:
        if run.admit(runner, scope, step_id, is_recorded=False):
            run.suspension = suspension
    raise await run.suspended(runner)


def value_of(answer: task_pb2.Input | None, suspension: session_pb2.Suspension, codec: Codec) -> Any:
    if answer is None:
        return None
    if answer.timed_out:
        name = suspension.input_name
        raise AnswerTimeout(f"the input {name!r} has not arrived in time" if name else "no answer has arrived in time")
    return codec.decode(answer.content)
