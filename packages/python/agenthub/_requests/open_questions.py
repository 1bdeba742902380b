"""Finds the questions in the events of a task, so that each is answered once. Pure."""

from agenthub._tasks.events import QuestionEvent, question_of, subtask_question_of
from agenthub.v1 import stream_pb2


def identity_of(question: QuestionEvent) -> int:
    """Several events may show one wait."""
    return question.number if question.subtask else question.opened_number or question.number


class OpenQuestions:
    def __init__(self) -> None:
        # The event number of each open wait, by its id.
        self._opened: dict[str, int] = {}
        self._closed: set[int] = set()

    def add(self, number: int, event: stream_pb2.StreamEvent) -> QuestionEvent | None:
        """Returns the question that the event opens or shows."""
        match event.WhichOneof("event"):
            case "question":
                return question_of(number, event.question)
            case "subtask_question":
                return subtask_question_of(number, event.subtask_question)
            case "wait_opened":
                self._opened[event.wait_opened.id] = number
                if event.wait_opened.kind == stream_pb2.WAIT_KIND_ASK:
                    return question_of(number, asked_in(number, event.wait_opened))
            case "wait_ended":
                self._closed.add(self._opened.pop(event.wait_ended.id, 0))
        return None

    def may_be_open(self, question: QuestionEvent) -> bool:
        return identity_of(question) not in self._closed

    def note_answer(self, question: QuestionEvent) -> None:
        self._closed.add(identity_of(question))


def asked_in(number: int, opened: stream_pb2.WaitOpened) -> stream_pb2.Question:
    return stream_pb2.Question(
        content=opened.question,
        at_ms=opened.at_ms,
        schema=opened.schema,
        answerers=opened.answerers,
        timeout_at_ms=opened.at_ms + opened.duration_ms if opened.HasField("duration_ms") else 0,
        opened_number=number,
    )
