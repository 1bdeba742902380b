"""Assigns the answers of a test to the questions of its tasks."""

import threading
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from agenthub._tasks.content import Content
from agenthub._tasks.step_errors import AnswerTimeout
from agenthub.v1 import session_pb2

__tracebackhide__ = True

Answers = Sequence[object] | Callable[[Content], object]
Inputs = Mapping[str, Sequence[object]]


class TaskKey(NamedTuple):
    mailbox: str
    id: str


@dataclass(frozen=True)
class Reply:
    """A scripted value for one question."""

    step: str
    question: Content
    input_name: str
    value: object

    @property
    def is_timeout(self) -> bool:
        return self.value is AnswerTimeout or isinstance(self.value, AnswerTimeout)


class Script:
    """The answers and inputs that are left, and those that wait to be sent. Thread-safe."""

    def __init__(self, answers: Answers, inputs: Inputs) -> None:
        if not isinstance(inputs, Mapping):
            raise TypeError(f"inputs must be a dict with a list for each name, not {inputs!r}")
        self._decide = answers if callable(answers) else None
        self._answers = deque[object]() if callable(answers) else queue_of(answers, "answers")
        self._inputs = {name: queue_of(values, f"inputs[{name!r}]") for name, values in inputs.items()}
        self._replies: dict[TaskKey, Reply] = {}
        self._lock = threading.Lock()
        self.questions: list[Content] = []

    def assign(self, task: TaskKey, suspension: session_pb2.Suspension) -> Reply | None:
        """The reply to a question. None for an input that the script lacks, because a handler may send it.

        Raises AssertionError if the script does not fit the question.
        """
        with self._lock:
            reply = self._replies.pop(task, None)
            # A crash may have lost the suspension for which the reply was taken.
            if not (reply and suspension.step and reply.step == suspension.step):
                reply = self._next_reply(task, suspension)
            if reply:
                self._replies[task] = reply
            return reply

    def unsent(self) -> dict[TaskKey, Reply]:
        with self._lock:
            return {task: reply for task, reply in self._replies.items() if not reply.is_timeout}

    def mark_sent(self, task: TaskKey) -> None:
        with self._lock:
            self._replies.pop(task, None)

    def check_used(self) -> None:
        """Raises AssertionError if a value is left."""
        if self._answers:
            asked = ", ".join(map(quoted, self.questions)) or "none"
            raise AssertionError(f"the answers {list(self._answers)!r} were not asked for; the questions were: {asked}")
        if unused := {name: list(values) for name, values in self._inputs.items() if values}:
            raise AssertionError(f"the inputs {unused!r} were not received")

    def _next_reply(self, task: TaskKey, suspension: session_pb2.Suspension) -> Reply | None:
        question, name = Content(suspension.question), suspension.input_name
        if name and not self._inputs.get(name):
            return None
        reply = Reply(
            suspension.step, question, name, self._inputs[name].popleft() if name else self._answer(task, question)
        )
        if reply.is_timeout and not suspension.timeout_ms:
            raise AssertionError(f"{quoted(question)} can't time out, because {task.mailbox} sets no timeout_s")
        return reply

    def _answer(self, task: TaskKey, question: Content) -> object:
        self.questions.append(question)
        if self._decide:
            return self._decide(question)
        if not self._answers:
            raise AssertionError(
                f"{task.mailbox} asks {quoted(question)}, but question {len(self.questions)} has no answer: "
                "add a value or AnswerTimeout to `answers`"
            )
        return self._answers.popleft()


def queue_of(values: object, name: str) -> deque[object]:
    if not isinstance(values, (list, tuple)):
        raise TypeError(f"{name} must be a list with a value for each call, such as [{values!r}]")
    return deque(values)


def quoted(content: Content) -> str:
    return repr(content.payload if content.kind == "bytes" else content.text())
