"""Reads the waits of replay version 1, which has no `wait_opened` and `wait_ended` events. Pure."""

from agenthub.v1 import stream_pb2
from agenthub.v1.stream_pb2 import StreamEvent, WaitEnded, WaitOpened

CONTINUED_VERSION = 3
"""The replay version of a journal that has begun in version 1, and continues with the events of version 2."""
CONTINUED_LEVEL = 7
"""The feature level that a cluster needs for that version."""


class Version1Waits:
    """Translates the consecutive events of one journal, which may have both formats."""

    def __init__(self) -> None:
        # The question that the next input answers.
        self._asked: WaitOpened | None = None
        self.opened: set[str] = set()
        """The waits that have events of their own. Their `question` and `wait` events only show them to readers."""

    def events_for(self, number: int, event: StreamEvent) -> tuple[StreamEvent, ...]:
        """The opening and the end of the wait that a stored event stands for, if any. They share its number."""
        match event.WhichOneof("event"):
            case "wait_opened":
                self.opened.add(event.wait_opened.id)
            case "question":
                self._asked = question_of(event.question)
                # The broker has no such wait open, so a question without an answer must be asked again.
                if self._asked:
                    return ended(self._asked, stream_pb2.WAIT_END_WITHDRAWN, event.question.at_ms)
            case "input" if self._asked:
                asked, self._asked = self._asked, None
                if event.input.timed_out:
                    return ended(asked, stream_pb2.WAIT_END_ELAPSED, event.input.at_ms)
                return ended(asked, stream_pb2.WAIT_END_INPUT, event.input.at_ms, number)
            case "wait" if not event.wait.woken and event.wait.step not in self.opened:
                return sleep_or_early_input(event.wait)
        return ()


def question_of(question: stream_pb2.Question) -> WaitOpened | None:
    """None for a question of `suspend`, and for one that shows an opened wait."""
    if not question.step or question.opened_number:
        return None
    return WaitOpened(
        id=question.step,
        kind=stream_pb2.WAIT_KIND_RECEIVE if question.input_name else stream_pb2.WAIT_KIND_ASK,
        question=question.content,
        input_name=question.input_name,
        answerers=question.answerers,
        at_ms=question.at_ms,
    )


def sleep_or_early_input(wait: stream_pb2.Wait) -> tuple[StreamEvent, ...]:
    """A sleep has ended, because a sleeping task is not delivered."""
    opened = WaitOpened(id=wait.step, at_ms=wait.at_ms)
    if wait.input_number:
        opened.kind, opened.input_name = stream_pb2.WAIT_KIND_RECEIVE, wait.input_name
        return ended(opened, stream_pb2.WAIT_END_INPUT, wait.at_ms, wait.input_number)
    opened.kind, opened.duration_ms = stream_pb2.WAIT_KIND_SLEEP, max(wait.until_ms - wait.at_ms, 0)
    return ended(opened, stream_pb2.WAIT_END_ELAPSED, wait.until_ms)


def ended(opened: WaitOpened, end: stream_pb2.WaitEnd, at_ms: int, *input_numbers: int) -> tuple[StreamEvent, ...]:
    wait_ended = WaitEnded(id=opened.id, end=end, at_ms=at_ms, input_numbers=input_numbers)
    return StreamEvent(wait_opened=opened), StreamEvent(wait_ended=wait_ended)
