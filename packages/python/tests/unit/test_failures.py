import asyncio

import pytest

from agenthub import Message, PermanentError, RetryLater, TaskFailedError
from agenthub._tasks.failures import ERROR_CHARS, STACK_CHARS, Classification, classify, describe, stack_of
from agenthub.v1.task_pb2 import Result

ORDINARY, PERMANENT = Classification(), Classification(permanent=True)


class PromptTooLong(PermanentError):
    pass


def caused(error, cause):
    error.__cause__ = cause
    return error


def during(error, context):
    error.__context__ = context
    return error


def group(*members):
    return BaseExceptionGroup("steps", members)


def sub_task(outcome):
    return TaskFailedError(Message(Result(outcome=outcome, error="no idea")))


def cycle():
    member = ValueError("a")
    return caused(member, group(member, KeyError("b")))


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (ValueError(), ORDINARY),
        (PromptTooLong(), PERMANENT),
        (sub_task("OUTCOME_FAILED"), PERMANENT),
        (sub_task("OUTCOME_EXPIRED"), ORDINARY),
        (caused(ValueError(), PermanentError()), PERMANENT),
        (caused(ValueError(), caused(KeyError(), RetryLater(2))), Classification(retry_later_ms=2000)),
        (caused(RetryLater(2), PermanentError()), Classification(retry_later_ms=2000)),
        (caused(PermanentError(), RetryLater(2)), PERMANENT),
        (caused(sub_task("OUTCOME_EXPIRED"), PermanentError()), ORDINARY),
        (during(ValueError(), PermanentError()), ORDINARY),
        (group(ValueError(), group(PermanentError())), PERMANENT),
        (group(RetryLater(1), sub_task("OUTCOME_FAILED")), PERMANENT),
        (group(RetryLater(1), RetryLater(3)), Classification(retry_later_ms=3000)),
        (group(RetryLater(1), group(asyncio.CancelledError())), Classification(retry_later_ms=1000)),
        (group(RetryLater(1), ValueError()), ORDINARY),
        (group(asyncio.CancelledError()), ORDINARY),
        (cycle(), ORDINARY),
    ],
    ids=repr,
)
def test_an_error_is_classified_by_its_causes_and_members(error, expected):
    assert classify(error) == expected


def test_an_unreadable_payload_is_permanent_inside_a_group():
    unreadable = ValueError()
    assert classify(group(unreadable), [unreadable]) == PERMANENT


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (ValueError("bad"), "ValueError: bad"),
        (PermanentError("no: never"), "no: never"),
        (PromptTooLong("9 tokens"), f"{__name__}.PromptTooLong: 9 tokens"),
        (caused(PermanentError("no tool"), KeyError("saw")), "no tool: KeyError: 'saw'"),
        (during(ValueError("bad"), KeyError("saw")), "ValueError: bad"),
        (caused(TimeoutError(), asyncio.CancelledError()), "TimeoutError"),
        (group(OSError("a"), PermanentError("b")), "ExceptionGroup: steps (2 sub-exceptions): OSError: a; b"),
        (cycle(), "ValueError: a: ExceptionGroup: steps (2 sub-exceptions): KeyError: 'b'"),
        (ValueError("a\ud83d"), "ValueError: a\\ud83d"),
    ],
    ids=ascii,
)
def test_the_description_has_class_message_and_causes(error, text):
    assert describe(error) == text


def test_a_long_chain_of_long_messages_keeps_the_outermost_error_and_the_root_cause():
    error = KeyError("root cause")
    for _ in range(2000):
        error = caused(ValueError("x" * 100), error)
    with pytest.raises(OSError) as raised:
        raise OSError("y" * 100_000) from error
    assert classify(raised.value) == ORDINARY
    assert len(describe(raised.value)) == ERROR_CHARS
    stack = stack_of(raised.value)
    assert len(stack) == STACK_CHARS
    assert "KeyError: 'root cause'" in stack
    assert "in test_a_long_chain" in stack
