"""Turns the events of a task into a message with all kinds of parts. Pure."""

from collections.abc import Callable
from typing import Literal

from agenthub._tasks.content import Content
from agenthub._tasks.events import EndEvent, QuestionEvent, StreamEvent
from agenthub._tasks.messages import Result
from agenthub.chat._decision import Decision, decision_in, tool_call_in
from agenthub.chat._json import ABSENT, defined, get, is_equal, pick
from agenthub.chat._parts.approvals import AskedApproval, place_of, with_approvals
from agenthub.chat._parts.draft import add_output, add_text, end_plain_texts, new_draft
from agenthub.chat._parts.message import Change, Chunk, Part, UiMessage
from agenthub.chat._parts.page import Page
from agenthub.chat._parts.visible_parts import State, visible_parts
from agenthub.chat._reply import NO_SUCH_ANSWER, NOT_STORED, text_of_failure, text_of_result
from agenthub.chat._request import approval_id_of

TurnEnd = Literal["succeeded", "stopped", "failed"]

CHANGED = "The answer has changed. Reload the page."
# The events that change at most the draft's own parts, and no approval.
PATCHED = "output", "step", "wait", "early_input"


class PartsReply:
    """The assistant's message, as the task's adapters or its handler describe it. See `Reply`.

    `base` is the message that the task continues. `shown` is the page's copy of the message, if the response must
    continue that copy.
    """

    def __init__(
        self,
        task_id: str,
        *,
        base: UiMessage | None = None,
        shown: UiMessage | None = None,
        error_text: Callable[[Result], str] | None = None,
    ) -> None:
        self.end: TurnEnd | None = None
        """Set once the task has ended."""
        self._task_id = task_id
        self._shown = shown
        self._error_text_of = error_text
        self._page = Page(shown["parts"] if shown else [])
        self._draft = new_draft(base)
        # The draft at the last question, from which a new attempt continues.
        self._kept = new_draft(base)
        # The first id counts, because a page would show a message with another id as a second one.
        self._id: str | None = base["id"] if base else None
        self._approvals: list[AskedApproval] = []
        # The event numbers of the task's last question, and of the open questions that are not for the user.
        self._last_question = 0
        self._other_questions: set[int] = set()
        # The `opened_number` of the last question, unless the page has lost that question.
        self._shown_wait = 0
        self._error_text = ""
        self._is_responding = False
        self._has_sent_start = False
        self._sent_metadata: object = ABSENT
        self._is_shown_waiting = False

    @property
    def message(self) -> UiMessage:
        """The message so far."""
        parts = with_approvals(self._draft.parts, self._approvals, self.end)
        return defined({"id": self._message_id, "role": "assistant", "metadata": self._draft.metadata, "parts": parts})

    @property
    def finish_reason(self) -> str | None:
        """The reason for which the model has ended, if the output names one."""
        return reason if isinstance(reason := get(self._draft.marks.get("finish"), "finishReason"), str) else None

    @property
    def state(self) -> TurnEnd | None:
        """Like `end`, but an answer whose stream was aborted counts as stopped."""
        return "stopped" if self.end == "succeeded" and "abort" in self._draft.marks else self.end

    def start(self) -> list[Chunk]:
        self._is_responding = True
        return self._update()

    def add(self, event: StreamEvent, *, is_for_user: bool = True) -> list[Chunk]:
        self._draft.changes = {} if event.kind in PATCHED else None
        transient = self._apply(event, is_for_user)
        return self._update(self._draft.changes) + ([transient] if transient and self._is_responding else [])

    def decide(self, question: int, decision: Decision | None) -> list[Chunk]:
        if asked := self._approval_at(question):
            if decision is None:
                self._approvals.remove(asked)
            else:
                asked.decision = decision
        return self._update()

    def conclude(self, end: TurnEnd, result_text: str = "") -> None:
        """Ends the message. The text of the result stands in if there is no text since the last question."""
        if not self._draft.has_text:
            add_text(self._draft, result_text, "")
        end_plain_texts(self._draft)
        self.end = end

    def finish(self) -> list[Chunk]:
        if self._is_other_message:
            return [{"type": "error", "errorText": NO_SUCH_ANSWER}]
        parts = self._visible_parts(awaits_approval=self.end is None)
        changes = self._page.finish(parts)
        chunks = (self._head() if self.end == "succeeded" or parts else []) + (changes or [])
        if self.end == "failed":
            return [*chunks, {"type": "error", "errorText": self._error_text}]
        if self.end == "stopped":
            # After an abort, a page with `sendAutomaticallyWhen` may ask again, but not after this finish reason.
            stop = [{"type": "finish", "finishReason": "interrupted"}] if self._shown else []
            return [*chunks, *stop, {"type": "abort"}]
        if changes is None:
            return [{"type": "error", "errorText": CHANGED}]
        if self.end is None:
            return [*chunks, {"type": "finish", "finishReason": "tool-calls"}]
        reason, abort = self.finish_reason, self._draft.marks.get("abort")
        chunks.append({"type": "finish"} if reason is None else {"type": "finish", "finishReason": reason})
        return [*chunks, pick(abort, "type", "reason")] if abort else chunks

    @property
    def _message_id(self) -> str:
        return self._task_id if self._id is None else self._id

    @property
    def _is_other_message(self) -> bool:
        return self._shown is not None and self._id is not None and self._id != self._shown["id"]

    def _apply(self, event: StreamEvent, is_for_user: bool) -> Chunk | None:
        """Returns transient data."""
        match event.kind:
            case "output":
                transient = add_output(self._draft, event.content, event.step)
                self._fix_id()
                return None if event.repeated else transient
            case "attempt":
                self._withdraw_question()
                self._draft = self._kept.copy()
                self._page.rewind()
            case "question":
                end_plain_texts(self._draft)
                self._draft.has_text = False
                self._kept = self._draft.copy()
                self._show(event, is_for_user)
            case "subtask_question":
                self._ask(event.number, event.question.content, True, is_for_user)
            case "input":
                self._answer(decision_in(event.content))
            case "subtask_question_closed":
                self._other_questions.discard(event.question_number)
            case "end":
                self._end_with(event)
        return None

    def _fix_id(self) -> None:
        start = self._draft.marks.get("start")
        if self._id is None and (start or self._draft.parts):
            self._id = named if isinstance(named := get(start, "messageId"), str) else self._task_id

    def _show(self, question: QuestionEvent, is_for_user: bool) -> None:
        """The task shows one of its open questions at a time, and shows a replaced one again later."""
        if question.opened_number and question.opened_number == self._shown_wait:
            return
        self._withdraw_question()
        self._last_question, self._shown_wait = question.number, question.opened_number
        self._ask(question.number, question.content, False, is_for_user)

    def _withdraw_question(self) -> None:
        self._shown_wait = 0
        self._approvals = [one for one in self._approvals if one.is_of_subtask or one.decision is not None]
        self._other_questions.discard(self._last_question)

    def _ask(self, number: int, question: Content, is_of_subtask: bool, is_for_user: bool) -> None:
        call = tool_call_in(question)
        if call is None or not is_for_user:
            self._other_questions.add(number)
        if call is None:
            return
        id, place = approval_id_of(self._task_id, number), place_of(self._draft, None if is_of_subtask else call.key)
        self._approvals.append(AskedApproval(id, call, is_of_subtask, is_for_user, place))
        if is_for_user:
            self._id = self._message_id

    def _answer(self, decision: Decision) -> None:
        self._other_questions.discard(self._last_question)
        if (asked := self._approval_at(self._last_question)) and asked.decision is None:
            asked.decision = decision

    def _approval_at(self, question: int) -> AskedApproval | None:
        id = approval_id_of(self._task_id, question)
        return next((one for one in self._approvals if one.id == id), None)

    def _end_with(self, end: EndEvent) -> None:
        result = end.result
        if result.outcome == "cancelled":
            self.conclude("stopped")
        elif result.outcome == "succeeded" and (not end.incomplete or self._draft.has_text):
            self.conclude("succeeded", text_of_result(result))
        else:
            self._error_text = NOT_STORED if result.outcome == "succeeded" else self._text_of_failure(result)
            self.conclude("failed")

    def _text_of_failure(self, result: Result) -> str:
        if self._error_text_of and (text := self._error_text_of(result)) is not None:
            return text
        own = get(self._draft.marks.get("error"), "errorText")
        return own if isinstance(own, str) else text_of_failure(result)

    def _update(self, changes: dict[int, Change] | None = None) -> list[Chunk]:
        if not self._is_responding or self._is_other_message:
            return []
        is_waiting = bool(self._other_questions)
        state = {"type": "data-turn", "data": {"state": "waiting" if is_waiting else "running"}, "transient": True}
        notice = [] if is_waiting == self._is_shown_waiting else [state]
        self._is_shown_waiting = is_waiting
        if self._id is None:
            return notice
        if changes is None or (chunks := self._patch(list(changes.values()))) is None:
            chunks = self._page.update(self._visible_parts(awaits_approval=False))
        return self._head() + chunks + notice

    def _patch(self, changes: list[Change]) -> list[Chunk] | None:
        """None if an approval or a call for the browser may affect how the page shows a change."""
        for change in changes:
            if not change.delta and self._draft.browser_calls:
                return None
            if change.old is None and any(asked.place.index >= change.at for asked in self._approvals):
                return None
        return self._page.patch(changes, len(self._draft.parts) + len(self._approvals))

    def _head(self) -> list[Chunk]:
        """The start of the message, or else a change of its metadata."""
        metadata, sent, has_started = self._draft.metadata, self._sent_metadata, self._has_sent_start
        self._sent_metadata, self._has_sent_start = metadata, True
        if not has_started:
            return [defined({"type": "start", "messageId": self._message_id, "messageMetadata": metadata})]
        if metadata is ABSENT or is_equal(sent, metadata):
            return []
        return [{"type": "message-metadata", "messageMetadata": metadata}]

    def _visible_parts(self, *, awaits_approval: bool) -> list[Part]:
        state: State = "approval" if awaits_approval else self.end or "running"
        return visible_parts(self.message["parts"], self._draft.browser_calls, state)
