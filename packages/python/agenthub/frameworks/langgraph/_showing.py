"""What a turn emits. Text and reasoning come from the graph's stream, and everything else from its state.

A result is emitted when the next response begins, or when the graph ends, so that a node in between can change it.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from langchain_core.messages import AIMessage, AIMessageChunk, BaseMessage, ToolMessage

from agenthub._base.digests import digest
from agenthub.frameworks._shared import parts
from agenthub.frameworks._shared.approvers import ApprovalRequest
from agenthub.frameworks._shared.output import Output
from agenthub.frameworks._shared.parts import Chunk, Part
from agenthub.frameworks.langchain._parts import (
    HIDDEN_CALLS,
    OWN_OUTPUT,
    call_parts,
    closing_parts,
    content_chunks,
    reasoning_of,
    result_part,
)
from agenthub.frameworks.langchain._transforms import Transformers

# By id, the emitted calls without a result: the tool, and a hash of the arguments.
OpenCalls = dict[str, list[str]]


class TurnOutput:
    def __init__(self, output: Output, transformers: Transformers) -> None:
        self.output, self.transformers = output, transformers
        self.open: OpenCalls = {}
        self._asked: set[str] = set()

    def advance(self, calls: OpenCalls) -> None:
        """Takes the open calls after a step."""
        self.open = dict(calls)
        self._asked &= calls.keys()

    async def mark_question(self, request: ApprovalRequest) -> str | None:
        """Returns the id of the call. The key of a question may be that id, begin with it, or be unrelated."""
        key, subject = str(request.tool_call_id), [request.tool, hash_of(request.arguments)]
        calls = [each for each, (tool, _) in self.open.items() if tool == request.tool]
        named = [each for each in calls if key == each or key.startswith(f"{each}:")]
        others = [each for each in calls if each not in self._asked]
        equal = [each for each in others if self.open[each] == subject]
        if call_id := next(iter(named or equal or (others if len(others) == 1 else ())), None):
            self._asked.add(call_id)
            await self.output.emit(parts.approval_mark(call_id, request.tool_call_id))
        return call_id

    async def show_denial(self, call_id: str | None) -> None:
        if call_id and self.open.pop(call_id, None):
            await self.output.emit(parts.tool_denial(call_id))


class StepOutput:
    """The chunks of one try of a step. `before` has the messages of the state at its beginning."""

    def __init__(self, turn: TurnOutput, before: Sequence[BaseMessage]) -> None:
        self.open = dict(turn.open)
        self.before = before
        self._turn, self._known, self._blocks = turn, list(before), turn.output.blocks()
        self._current: str | None = None
        self._begun: set[str | None] = set()
        self._whole: list[AIMessage] = []
        self._closed: set[str | None] = set()

    def chunks_of(self, message: BaseMessage, metadata: Mapping[str, Any]) -> list[Chunk]:
        """For a message of the stream, or a piece of one."""
        turn, own = self._turn, metadata.get(OWN_OUTPUT) or message.response_metadata.get(OWN_OUTPUT)
        if isinstance(message, ToolMessage) and turn.output.has_parts:
            return self._note_result(message)
        if not isinstance(message, AIMessage) or own == "none":
            return []
        text = str(message.text)
        if not turn.output.has_parts:
            return [text] if text else []
        reasoning, is_piece = "" if own else reasoning_of(message), isinstance(message, AIMessageChunk)
        chunks = self._results(self._known) if message.id not in self._begun else []
        if not is_piece:
            reasoning = turn.transformers.redacted(reasoning)
            self._whole.append(message)
        if reasoning or text:
            chunks += [*self._begin(message), *content_chunks(self._blocks, reasoning, text)]
        has_ended = not is_piece or getattr(message, "chunk_position", None) == "last"
        return chunks + (self._blocks.close() if has_ended and message.id == self._current else [])

    def end(self, after: Sequence[BaseMessage], shown: Sequence[str], *, is_last: bool) -> list[Chunk]:
        """`after` has the messages of the state, and `shown` the ids of those that an earlier step has emitted."""
        chunks = self._blocks.close()
        old = {*shown, *(each.id for each in self.before)}
        for index, message in enumerate(after):
            if isinstance(message, AIMessage) and message.id not in old and message.id not in self._closed:
                chunks += self._results(after[:index], only_answered=True) + self._close(message)
        return chunks + (self._results(after) if is_last else [])

    def _note_result(self, result: ToolMessage) -> list[Chunk]:
        """A subgraph adds a call, its result and the next response at once."""
        chunks: list[Chunk] = []
        for message in self._whole:
            if message.id not in self._closed and any(each["id"] == result.tool_call_id for each in message.tool_calls):
                chunks += self._close(message)
                self._known.append(message)
        if any(each["id"] == result.tool_call_id for message in self._whole for each in message.tool_calls):
            self._known.append(result)
        return chunks

    def _begin(self, message: AIMessage) -> list[Chunk]:
        chunks = [] if message.id == self._current else self._blocks.close()
        if message.id not in self._begun:
            chunks.append(parts.START_STEP)
        self._current = message.id
        self._begun.add(message.id)
        return chunks

    def _close(self, message: AIMessage) -> list[Chunk]:
        self._closed.add(message.id)
        if OWN_OUTPUT in message.response_metadata:
            return []
        hidden = message.response_metadata.get(HIDDEN_CALLS, ())
        self.open |= {each["toolCallId"]: subject_of(each) for each in call_parts(message, hidden)}
        return [*self._begin(message), *map(self._turn.transformers.redacted_part, closing_parts(message, hidden))]

    def _results(self, messages: Sequence[BaseMessage], *, only_answered: bool = False) -> list[Chunk]:
        answered = {each.tool_call_id for each in messages if isinstance(each, ToolMessage)} if self.open else ()
        due = [each for each in self.open if each in answered or not only_answered]
        found = [part for each in due if (part := result_part(each, messages))]
        for part in found:
            del self.open[part["toolCallId"]]
        return [*found]


def subject_of(call: Part) -> list[str]:
    return [call["toolName"], hash_of(call["input"])]


def hash_of(arguments: object) -> str:
    return digest(ascii(parts.json_value(arguments)))[:12]
