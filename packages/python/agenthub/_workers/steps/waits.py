"""Checks the calls that wait for an answer, named inputs or a time, and gives them their ids."""

import math
from datetime import timedelta
from typing import Any

from agenthub._payloads.schemas import Schema
from agenthub._steps.answerers import Answerers, checked_answerers
from agenthub._steps.codecs import UNTYPED
from agenthub._steps.mistakes import NO_ANSWER_TYPE
from agenthub._steps.retry_policy import Timeout
from agenthub._tasks.content import Content
from agenthub._workers.contents import checked_content
from agenthub._workers.steps.arguments import check_label, checked_codec, wait_ms
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.wait import Wait
from agenthub.v1 import stream_pb2


def ask(
    run: Run, question: object, answer: Schema | None, timeout_s: Timeout, answerers: Answerers, *, with_sender: bool
) -> Any:
    """Like `Job.ask`."""
    scope, codec = run.call_scope(), checked_codec(answer, "answer")
    opened = question_of(run, stream_pb2.WAIT_KIND_ASK, question, timeout_s)
    restrict(opened, answerers)
    with run.lock:
        ids = scope.prepare()
        opened.sleeps_before, opened.id = ids.sleeps, ids.ask(Content(opened.question))
        scope.questions.add(opened.id)
    if answer is None and opened.id not in run.journal.progress.calls:
        raise run.fail(NO_ANSWER_TYPE)
    wait = Wait(run, scope, opened, codec, with_sender=with_sender, lacks_type=answer is None)
    return run.dispatch(scope, "job.ask(...)", wait.reach)


def receive(
    run: Run, name: str, answer: Schema | None, timeout_s: Timeout, answerers: Answerers, *, with_sender: bool
) -> Any:
    """Like `Job.receive`."""
    scope, codec = run.call_scope(), checked_codec(answer, "answer")
    check_label(name, "the name of an input", required=True)
    opened = question_of(run, stream_pb2.WAIT_KIND_RECEIVE, f'Waiting for the input "{name}"', timeout_s)
    restrict(opened, answerers)
    with run.lock:
        ids = scope.prepare()
        opened.sleeps_before, opened.id, opened.input_name = ids.sleeps, ids.receive(name), name
    return run.dispatch(scope, f"job.receive({name!r})", Wait(run, scope, opened, codec, with_sender=with_sender).reach)


def take_inputs(run: Run, name: str, answer: Schema | None, answerers: Answerers, *, with_sender: bool) -> Any:
    """Like `Job.take_inputs`."""
    scope, codec = run.call_scope(), checked_codec(answer, "answer")
    check_label(name, "the name of an input", required=True)
    opened = stream_pb2.WaitOpened(kind=stream_pb2.WAIT_KIND_TAKE, input_name=name)
    restrict(opened, answerers)
    with run.lock:
        ids = scope.prepare()
        opened.sleeps_before, opened.id = ids.sleeps, ids.next("take", name)
    return run.dispatch(
        scope, f"job.take_inputs({name!r})", Wait(run, scope, opened, codec, with_sender=with_sender).reach
    )


def sleep(run: Run, duration: float | timedelta, key: str) -> Any:
    """Like `Job.sleep`."""
    scope = run.call_scope()
    check_label(key, "the key of a sleep")
    duration_ms = wait_ms(duration, "the duration of a sleep")
    opened = stream_pb2.WaitOpened(kind=stream_pb2.WAIT_KIND_SLEEP, duration_ms=duration_ms)
    with run.lock:
        ids = scope.prepare()
        opened.sleeps_before, opened.id = ids.sleeps, ids.sleep(key)
    return run.dispatch(scope, "job.sleep(...)", Wait(run, scope, opened, UNTYPED, key=key).reach)


def question_of(run: Run, kind: stream_pb2.WaitKind, question: object, timeout_s: Timeout) -> stream_pb2.WaitOpened:
    duration_ms = None if timeout_s is None or timeout_s == math.inf else wait_ms(timeout_s, "timeout_s")
    content = checked_content(run.link, question, "question")
    return stream_pb2.WaitOpened(kind=kind, question=content, duration_ms=duration_ms)


def restrict(opened: stream_pb2.WaitOpened, answerers: Answerers) -> None:
    if answerers is not None:
        opened.answerers.extend(checked_answerers(answerers))
