"""Observes the model calls inside a step."""

import concurrent.futures
import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any
from uuid import UUID

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.exceptions import IncompleteStreamError
from langchain_core.messages import AIMessage, AIMessageChunk
from langchain_core.outputs import LLMResult
from langchain_core.tracers.context import register_configure_hook
from langgraph.constants import TAG_NOSTREAM

from agenthub._steps.outages import mark_origin
from agenthub._tasks.failures import chain_of
from agenthub._workers.job import Job
from agenthub.frameworks._shared import parts
from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.options import ModelUsage, Options
from agenthub.frameworks._shared.output import Output, OutputMode
from agenthub.frameworks._shared.stalls import StreamStalled, note_chunk, note_stream_end
from agenthub.frameworks.langchain._finish_reasons import guard_caches, reported_error
from agenthub.frameworks.langchain._parts import OWN_OUTPUT, content_chunks, reasoning_of
from agenthub.frameworks.langchain._streams import Stream
from agenthub.frameworks.langchain._texts import NodeTexts, Text, streaming_node

current_listener: ContextVar["Listener | None"] = ContextVar("agenthub.langchain.listener", default=None)
register_configure_hook(current_listener, inheritable=False)

# Before the tag `nostream`, middleware has hidden its calls with this key in their metadata.
INTERNAL_CALL = "lc_internal_call"
CUT_STREAM = "the stream has ended without a finish reason: if the server never sends one, set `disable_streaming=True`"


@dataclass
class ModelCall:
    model: str = ""
    stream: Stream = field(default_factory=Stream)
    is_streamed: bool = False
    own_output: str | None = None
    """Under `run_turn`, the mode that applies to this call in place of that of the turn."""
    text: Text = field(default_factory=Text)


class Listener(BaseCallbackHandler):
    """Reports the cost of all model calls, checks their streams, and emits their text while `is_streaming` is set."""

    run_inline = True
    raise_error = True

    def __init__(self, job: Job, options: Options, *, node_texts: NodeTexts | None = None) -> None:
        guard_caches()
        outer = current_listener.get()
        self.job = job
        self.outer: Listener | None = outer
        """That of the tool or the node around the step. The agents in those don't write to the task's output."""
        self.options: Options = options.inheriting(outer.options) if outer else options
        self.node_texts: NodeTexts | None = outer.node_texts if outer and node_texts is None else node_texts
        self.is_in_turn: bool = self.node_texts is not None
        """Whether `run_turn` has started the graph, which then continues at its checkpoint."""
        self.turn: Listener | None = self if node_texts is not None else outer and outer.turn
        # A turn emits for the agents inside it. A forked sub-agent has the middleware of its parent.
        is_silent = self.turn is not self if self.turn else outer and outer.given is options
        option = None if is_silent else options.output
        self.given: Options = options
        self.output: Output = Output(job, option, outer.output if outer else None)
        self.output_in_turn: OutputMode | None = None
        """The most that a turn shows of the model calls that this listener observes."""
        self.refusals: list[tuple[str, Any, str]] = []
        """In a turn: the tools and arguments that an answer has just refused, each with the reason."""
        self.graph_run = ""
        """In a turn: the key of the step with the input or the last answer, at which LangGraph begins a new run."""
        self.unasked = ""
        """In a turn: a node that has ended without reading an answer."""
        self.used_steps = 0
        """In a turn: how much of its `recursion_limit` the graph has used before the checkpoint at which it continues."""
        self.is_streaming = False
        self.has_streamed_text = False
        """Whether it has emitted text of the current response."""
        self.has_emitted = False
        self.has_stale_text = False
        """Whether a response was dropped after its first text."""
        self._calls: dict[UUID, ModelCall] = {}
        self._errors: list[BaseException] = outer._errors if outer else []  # noqa: SLF001

    def begin_response(self) -> None:
        self.has_streamed_text, self.has_emitted, self._blocks = False, False, self.output.blocks()

    def emit_content(self, reasoning: str, text: str) -> None:
        if chunks := content_chunks(self._blocks, reasoning, text):
            self.output.emit(*(() if self.has_emitted else [parts.START_STEP]), *chunks)
            self.has_emitted = True

    def end_response(self) -> None:
        self.output.emit(*(self._blocks.close() if self.has_emitted else [parts.START_STEP]))

    def listening(self) -> contextlib.AbstractContextManager[None]:
        return setting(current_listener, self)

    @contextlib.contextmanager
    def marking_errors(self) -> Iterator[None]:
        """A tool or a node may call both a model and other services. Only the model's errors can be outages."""
        try:
            yield
        except Exception as error:
            is_model = any(isinstance(each, StreamStalled) or each in self._errors for each in chain_of(error))
            mark_origin(error, "model" if is_model else "framework")
            raise

    def on_chat_model_start(self, *_: Any, run_id: UUID, metadata: dict[str, Any] | None = None, **run: Any) -> None:
        known = metadata or {}
        call = self._calls[run_id] = ModelCall(known.get("ls_model_name", ""), Stream(known.get("ls_provider", "")))
        # A call without a parent does not have the graph's callbacks.
        is_shown = run.get("parent_run_id") and TAG_NOSTREAM not in (run.get("tags") or ())
        if self.turn and self.turn.output.has_text:
            chosen = Output(self.job, self.output_in_turn, self.turn.output).chosen
            own = "none" if is_shown and INTERNAL_CALL in known else chosen
            if own == "none" or (own == "text" and self.turn.output.has_parts):
                # The graph's stream has this dictionary with each token.
                call.own_output = known[OWN_OUTPUT] = own
        if self.node_texts is not None and is_shown and call.own_output != "none" and (node := streaming_node(known)):
            call.text.message_id = str(run_id)
            self.node_texts.setdefault(node, []).append(call.text)

    def on_llm_new_token(
        self, token: Any, *, run_id: UUID, chunk: Any = None, tags: list[str] | None = None, **_: Any
    ) -> None:
        # ChatOpenAI reads with `asyncio.wait_for`, which loses a cancellation that arrives with a token in Python 3.11.
        if self.job.aborted.is_set():
            raise concurrent.futures.CancelledError("the task was aborted")
        note_chunk(is_text=bool(chunk and chunk.text))
        call = self._calls.get(run_id) or self._calls.setdefault(run_id, ModelCall())
        if isinstance(message := getattr(chunk, "message", None), AIMessageChunk):
            call.stream.chunks.append(message)
            # In `on_llm_end`, the model's cache would already have half an answer.
            error = reported_error(*call.stream.chunks) if message.chunk_position else None
            if error or call.stream.is_cut():
                if usage := call.stream.usage():
                    self._report(call.model, usage)
                raise error or IncompleteStreamError(CUT_STREAM)
        call.is_streamed = True
        if TAG_NOSTREAM in (tags or ()) or not chunk or call.own_output == "none":
            return
        text, reasoning = str(chunk.text), self._reasoning_of(call, message)
        call.text.parts += filter(None, [text])
        call.text.reasoning += filter(None, [reasoning])
        if self.is_streaming:
            self.has_streamed_text |= bool(text)
            self.emit_content(reasoning, text)

    def on_llm_error(self, error: BaseException, *, run_id: UUID, **_: Any) -> None:
        self._errors.append(error)
        call = self._end(run_id)
        if not isinstance(error, GeneratorExit):
            self._drop_text(call)

    def on_llm_end(self, response: LLMResult, *, run_id: UUID, **_: Any) -> None:
        call = self._end(run_id)
        # The candidates of one prompt each have the usage of the whole call.
        for candidates in filter(None, response.generations):
            message: Any = getattr(candidates[0], "message", None)
            model = call.model or getattr(message, "response_metadata", {}).get("model_name", "")
            self._report(model, getattr(message, "usage_metadata", None))
            if isinstance(message, AIMessage):
                call.text.message_id = message.id or call.text.message_id
                if call.own_output:
                    message.response_metadata[OWN_OUTPUT] = call.own_output
                if not call.is_streamed:
                    call.text.parts.append(str(message.text))
                    call.text.reasoning.append(self._reasoning_of(call, message))
                # A program that reads chunks has asked for the stream itself.
                elif not isinstance(message, AIMessageChunk):
                    if call.stream.is_withdrawn(message):
                        message.content, message.tool_calls = message.content[:0], []
                        self._drop_text(call)
                    call.stream.complete(message)
            if error := reported_error(message):
                # Only a turn has emitted a plain response at this point.
                if call.is_streamed or self.turn:
                    self._drop_text(call)
                self._errors.append(error)
                raise error

    def _report(self, model: str, usage: Any) -> None:
        counts = usage or {}
        cached = counts.get("input_token_details", {}).get("cache_read") or 0
        tokens = counts.get("input_tokens", 0), counts.get("output_tokens", 0), cached
        self.options.report_usage(model, ModelUsage(*tokens, usage))

    def _reasoning_of(self, call: ModelCall, message: object) -> str:
        is_shown = (self.turn or self).output.has_parts and not call.own_output
        return reasoning_of(message) if is_shown and isinstance(message, AIMessage) else ""

    def _drop_text(self, call: ModelCall) -> None:
        self.has_stale_text |= bool(call.text.parts or call.text.reasoning)
        call.text.parts.clear()
        call.text.reasoning.clear()

    def _end(self, run_id: UUID) -> ModelCall:
        call = self._calls.pop(run_id, None) or ModelCall()
        if not any(each.is_streamed for each in list(self._calls.values())):
            note_stream_end()
        return call
