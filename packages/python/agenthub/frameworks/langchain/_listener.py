"""Observes the model calls inside a step."""

import concurrent.futures
import contextlib
import functools
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.outputs import LLMResult
from langchain_core.tracers.context import register_configure_hook
from langgraph.constants import TAG_NOSTREAM

from agenthub._base.logs import log
from agenthub._workers.job import Job

current_listener: ContextVar["Listener | None"] = ContextVar("agenthub.langchain.listener", default=None)
register_configure_hook(current_listener, inheritable=False)


class Listener(BaseCallbackHandler):
    """Reports the tokens of all model calls as cost, and emits their text while `is_streaming` is set."""

    run_inline = True
    raise_error = True

    def __init__(self, job: Job, *, is_turn: bool = False) -> None:
        outer = current_listener.get()
        self.job = job
        self.is_nested = outer is not None
        """Whether the step is inside a tool or a node, whose agents don't write to the task's output."""
        self.is_in_turn: bool = is_turn or (outer is not None and outer.is_in_turn)
        """Whether `run_turn` has started the graph, which then continues at its checkpoint."""
        self.is_streaming = False
        self.has_streamed = False

    @contextlib.contextmanager
    def listening(self) -> Iterator[None]:
        token = current_listener.set(self)
        try:
            yield
        finally:
            current_listener.reset(token)

    def on_llm_new_token(self, token: Any, *, chunk: Any = None, tags: list[str] | None = None, **_: Any) -> None:
        # ChatOpenAI reads with `asyncio.wait_for`, which loses a cancellation that arrives with a token in Python 3.11.
        if self.job.aborted.is_set():
            raise concurrent.futures.CancelledError("the task was aborted")
        if self.is_streaming and TAG_NOSTREAM not in (tags or ()) and chunk and chunk.text:
            self.has_streamed = True
            self.job.emit(str(chunk.text))

    def on_llm_end(self, response: LLMResult, **_: Any) -> None:
        # The candidates of one prompt each have the usage of the whole call.
        for candidates in filter(None, response.generations):
            if usage := getattr(getattr(candidates[0], "message", None), "usage_metadata", None):
                self.job.report_cost(usage["input_tokens"] + usage["output_tokens"])
            else:
                warn_of_missing_usage()


@functools.cache
def warn_of_missing_usage() -> None:
    log.warning("a model has reported no tokens, so its calls have no cost; ChatOpenAI may need stream_usage=True")
