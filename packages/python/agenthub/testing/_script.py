"""Assigns the answers of a test to the questions of its tasks."""

import threading
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from agenthub._tasks.content import Content
from agenthub._tasks.step_errors import AnswerTimeout

__tracebackhide__ = True

Answers = Sequence[object] | Callable[[Content], object]
Inputs = Mapping[str, Sequence[object]]


class TaskKey(NamedTuple):
    mailbox: str
    id: str


@dataclass(frozen=True)
class OnBehalfOf:
    """A scripted answer or input that names its user."""

    user: str
    value: object


@dataclass(frozen=True)
class Reply:
    """A scripted value for one question."""

    question: Content
    input_name: str
    value: object

    @property
    def is_timeout(self) -> bool:
        return self.value is AnswerTimeout or isinstance(self.value, AnswerTimeout)


class Script:
    """The answers and inputs that are left. Thread-safe."""

    def __init__(self, answers: Answers, inputs: Inputs) -> None:
        if not isinstance(inputs, Mapping):
            raise TypeError(f"inputs must be a dict with a list for each name, not {inputs!r}")
        self._decide = answers if callable(answers) else None
        self._answers = deque[object]() if callable(answers) else queue_of(answers, "answers")
        self._inputs = {name: queue_of(values, f"inputs[{name!r}]") for name, values in inputs.items()}
        self._lock = threading.Lock()
        self.questions: list[Content] = []
        self.answerers: list[list[str]] = []

    def next(self, mailbox: str, question: Content, input_name: str, answerers: Sequence[str] = ()) -> Reply | None:
        """The reply to a question. None for an input that the script lacks, because a handler may send it.

        Raises AssertionError if no answer is left.
        """
        with self._lock:
            if not input_name:
                self.answerers.append(list(answerers))
                return Reply(question, "", self._answer(mailbox, question))
            values = self._inputs.get(input_name)
            return Reply(question, input_name, values.popleft()) if values else None

    def give_back(self, reply: Reply) -> None:
        """Keeps an input that was not sent for the next `receive`."""
        if reply.input_name:
            self._inputs[reply.input_name].appendleft(reply.value)

    def check_used(self) -> None:
        """Raises AssertionError if a value is left."""
        if self._answers:
            asked = ", ".join(map(quoted, self.questions)) or "none"
            raise AssertionError(f"the answers {list(self._answers)!r} were not asked for; the questions were: {asked}")
        if unused := {name: list(values) for name, values in self._inputs.items() if values}:
            raise AssertionError(f"the inputs {unused!r} were not received")

    def _answer(self, mailbox: str, question: Content) -> object:
        self.questions.append(question)
        if self._decide:
            return self._decide(question)
        if not self._answers:
            raise AssertionError(
                f"{mailbox} asks {quoted(question)}, but question {len(self.questions)} has no answer: "
                "add a value or AnswerTimeout to `answers`"
            )
        return self._answers.popleft()


def queue_of(values: object, name: str) -> deque[object]:
    if not isinstance(values, (list, tuple)):
        raise TypeError(f"{name} must be a list with a value for each call, such as [{values!r}]")
    return deque(values)


def quoted(content: Content) -> str:
    return repr(content.payload if content.kind == "bytes" else content.text())
