"""Turns the events of a task into a message that has only text and approvals. Pure."""

from collections.abc import Callable, Sequence
from typing import Literal

from agenthub._tasks.content import Content
from agenthub._tasks.events import EndEvent, QuestionEvent, StepEvent, StreamEvent
from agenthub._tasks.messages import Result
from agenthub.chat._decision import Decision, decision_in, fields_of, tool_call_in
from agenthub.chat._parts.message import Chunk
from agenthub.chat._reply import NOT_STORED, text_of_result
from agenthub.chat._request import approval_id_of
from agenthub.chat._text_parts import TextPart, ToolPart

TurnState = Literal["running", "waiting", "approval", "succeeded", "stopped", "failed"]


class TextReply:
    """A `Reply` with only text and approvals.

    `reset-step` removes everything since the last `start-step`, but a new attempt may take back more than one step:
    steps run concurrently, and text outside steps may change. So the whole message is one step of the page, and each
    `reset-step` is followed by the parts that stay.
    """

    def __init__(self, task_id: str, error_text_of: Callable[[Result], str]) -> None:
        self._task_id = task_id
        self._error_text_of = error_text_of
        self._parts: list[TextPart | ToolPart] = []
        # The latest text of each step.
        self._latest_texts: dict[str, TextPart] = {}
        self._turn_state: TurnState = "running"
        self._error_text = ""
        self._finished_steps: set[str] = set()
        # The text of earlier attempts that the page keeps, and that the current attempt has not repeated yet.
        self._expected: list[TextPart] = []
        # How many deltas of the first expected part were repeated.
        self._repeated = 0
        # The event numbers of the task's last question, and of the open questions that are no approvals.
        self._last_question = 0
        self._other_questions: set[int] = set()
        # The `opened_number` of the last question, unless the page has lost that question.
        self._shown_wait = 0

    def start(self) -> list[Chunk]:
        metadata = {"state": self._turn_state}
        return [{"type": "start", "messageId": self._task_id, "messageMetadata": metadata}, *self._reset()]

    def add(self, event: StreamEvent, *, is_for_user: bool = True) -> list[Chunk]:
        match event.kind:
            case "output" if event.content.kind == "text":
                return self._write(event.number, event.step.partition("/")[0], event.content.text())
            case "step":
                return self._end_step(event)
            case "attempt":
                return self._withdraw_question() + self._begin_attempt()
            case "question":
                return self._drop_expected() + self._end_texts() + self._show(event, is_for_user)
            case "subtask_question":
                return self._ask(event.number, event.question.content, True, is_for_user)
            case "input":
                decision = decision_in(event.content)
                return self.decide(self._last_question, decision) + self._close(self._last_question)
            case "subtask_question_closed":
                return self._close(event.question_number)
            case "end":
                return self._end(event)
        return []

    def decide(self, question: int, decision: Decision | None) -> list[Chunk]:
        id = approval_id_of(self._task_id, question)
        if not (part := next((each for each in self._tools() if each.id == id), None)):
            return []
        if decision is None:
            return self._remove([part])
        fields = fields_of(decision)
        part.state, part.reason = "approved" if fields["approved"] else "denied", fields.get("reason", "")
        return part.decision_chunks() + part.outcome_chunks()

    def finish(self) -> list[Chunk]:
        match self._turn_state:
            case "failed":
                return [{"type": "error", "errorText": self._error_text}]
            case "stopped":
                return [{"type": "abort"}]
            case "succeeded":
                return [{"type": "finish", "finishReason": "stop"}]
        return [*self._end_texts(), *self._enter("approval"), {"type": "finish", "finishReason": "tool-calls"}]

    def _tools(self) -> list[ToolPart]:
        return [part for part in self._parts if isinstance(part, ToolPart)]

    def _open_texts(self) -> list[TextPart]:
        """The text since the last question."""
        return [part for part in self._parts if isinstance(part, TextPart) and not part.is_final]

    def _write(self, number: int, step: str, delta: str) -> list[Chunk]:
        if not delta or self._skip_repeat(step, delta):
            return []
        dropped = self._drop_expected()
        # Each step has its own part, so that concurrent steps don't mix their words.
        part = self._latest_texts.get(step)
        if part and not part.is_final and (step or part is self._parts[-1]):
            part.deltas.append(delta)
            return [*dropped, {"type": "text-delta", "id": part.id, "delta": delta}]
        return dropped + self._append(TextPart(str(number), step, [delta]))

    def _skip_repeat(self, step: str, delta: str) -> bool:
        """Compares the text, because output outside steps is emitted again without the mark `repeated`."""
        if not self._expected or (part := self._expected[0]).step != step or part.deltas[self._repeated] != delta:
            return False
        self._repeated += 1
        if self._repeated == len(part.deltas):
            self._expect(self._expected[1:])
        return True

    def _show(self, question: QuestionEvent, is_for_user: bool) -> list[Chunk]:
        """The task shows one of its open questions at a time, and shows a replaced one again later."""
        if question.opened_number and question.opened_number == self._shown_wait:
            return []
        withdrawn = self._withdraw_question()
        self._last_question, self._shown_wait = question.number, question.opened_number
        return withdrawn + self._ask(question.number, question.content, False, is_for_user)

    def _withdraw_question(self) -> list[Chunk]:
        """A question has no answer if its task has expired. After a replay of the dead letter, the handler asks anew."""
        self._shown_wait = 0
        unanswered = [part for part in self._tools() if part.state == "requested" and not part.is_of_subtask]
        return self._remove(unanswered) + self._close(self._last_question)

    def _begin_attempt(self) -> list[Chunk]:
        """Keeps the text of the finished steps, and the text outside steps before them."""
        texts, finished = self._open_texts(), self._finished_steps
        last = max((index for index, part in enumerate(texts) if part.step in finished), default=-1)
        self._expect([part for part in texts[: last + 1] if not part.step or part.step in finished])
        return self._remove([part for part in texts if part not in self._expected])

    def _drop_expected(self) -> list[Chunk]:
        """Takes back the expected text, because the attempt has done something else than the earlier one."""
        expected, repeated = self._expected, self._repeated
        if not expected:
            return []
        self._expect([])
        if repeated:
            del expected.pop(0).deltas[repeated:]
        self._parts = [part for part in self._parts if part not in expected]
        return self._reset()

    def _expect(self, parts: list[TextPart]) -> None:
        self._expected, self._repeated = parts, 0

    def _end_step(self, step: StepEvent) -> list[Chunk]:
        if step.state == "discarded" or step.retry_after_ms is not None:
            self._finished_steps.discard(step.id)
            return []
        if step.state != "succeeded" and step.state != "failed":
            return []
        # No later attempt repeats the text of a last try that has failed.
        if not (step.error and step.error.final):
            self._finished_steps.add(step.id)
        own = (part for part in reversed(self._tools()) if not part.is_of_subtask)
        part = next((each for each in own if (f"tool:{each.call.tool}", each.call.key) == (step.name, step.key)), None)
        if not part or part.state not in ("approved", "failed"):
            return []
        part.state = step.state
        return part.outcome_chunks()

    def _ask(self, number: int, question: Content, is_of_subtask: bool, is_for_user: bool) -> list[Chunk]:
        if is_for_user and (call := tool_call_in(question)):
            return self._append(ToolPart(approval_id_of(self._task_id, number), call, is_of_subtask))
        self._other_questions.add(number)
        return self._enter("waiting")

    def _close(self, question: int) -> list[Chunk]:
        self._other_questions.discard(question)
        return self._enter("waiting" if self._other_questions else "running")

    def _end(self, end: EndEvent) -> list[Chunk]:
        if end.result.outcome == "cancelled":
            return self._end_as("stopped")
        if end.result.outcome != "succeeded":
            self._error_text = self._error_text_of(end.result)
            return self._end_as("failed")
        dropped = self._drop_expected()
        if self._open_texts():
            return dropped + self._end_as("succeeded")
        if end.incomplete:
            self._error_text = NOT_STORED
            return dropped + self._end_as("failed")
        return dropped + self._write(end.number, "", text_of_result(end.result)) + self._end_as("succeeded")

    def _end_as(self, state: TurnState) -> list[Chunk]:
        chunks = self._end_texts()
        # `useChat` would send an approval again and again if its tool call had no outcome.
        for part in self._tools():
            if part.state == "requested":
                part.state = "denied"
                chunks += part.decision_chunks() + part.outcome_chunks()
            elif part.state == "approved":
                part.state = "succeeded" if state == "succeeded" else "failed"
                chunks += part.outcome_chunks()
        return chunks + self._enter(state)

    def _end_texts(self) -> list[Chunk]:
        texts = self._open_texts()
        for part in texts:
            part.is_final = True
        return [{"type": "text-end", "id": part.id} for part in texts]

    def _enter(self, state: TurnState) -> list[Chunk]:
        if state == self._turn_state:
            return []
        self._turn_state = state
        return [{"type": "message-metadata", "messageMetadata": {"state": state}}]

    def _append(self, part: TextPart | ToolPart) -> list[Chunk]:
        self._parts.append(part)
        if isinstance(part, TextPart):
            self._latest_texts[part.step] = part
        return part.chunks()

    def _remove(self, parts: Sequence[TextPart | ToolPart]) -> list[Chunk]:
        if not parts:
            return []
        self._parts = [part for part in self._parts if part not in parts]
        return self._reset()

    def _reset(self) -> list[Chunk]:
        self._latest_texts = {part.step: part for part in self._open_texts()}
        return [{"type": "reset-step"}, *(chunk for part in self._parts for chunk in part.chunks())]
