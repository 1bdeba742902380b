"""Decides whether the model calls of a turn become streams.

A turn reads the graph's `messages`, and LangGraph's handler for those makes every model stream. No hook reaches the
models that nodes call, so this wraps two private methods of their base class. Outside a turn, they are unchanged.
"""

import copy
import functools
from collections.abc import Callable
from typing import Any

from langchain_core.language_models import BaseChatModel

from agenthub.frameworks._shared import Output
from agenthub.frameworks.langchain._listener import Listener, current_listener
from agenthub.frameworks.langchain._models import ready_to_stream

# A false value for `subgraphs`. Its identity tells the turn's handler from those of the program's own streams.
NO_SUBGRAPHS: Any = []


@functools.cache
def control_streams() -> None:
    for name in "_generate_with_cache", "_agenerate_with_cache":
        setattr(BaseChatModel, name, controlled(getattr(BaseChatModel, name)))


def controlled(generate: Callable[..., object]) -> Callable[..., object]:
    @functools.wraps(generate)
    def call(model: Any, messages: object, stop: object = None, run_manager: Any = None, **kwargs: object) -> object:
        if (listener := current_listener.get()) and listener.turn and run_manager:
            model = ready_to_stream(model)
            if not (kwargs.get("stream") or getattr(model, "streaming", False) or is_forced(listener, listener.turn)):
                # The original manager still gives the whole message to the handler.
                run_manager = copy.copy(run_manager)
                run_manager.handlers = [
                    each for each in run_manager.handlers if getattr(each, "subgraphs", None) is not NO_SUBGRAPHS
                ]
        return generate(model, messages, stop, run_manager, **kwargs)

    return call


def is_forced(listener: Listener, turn: Listener) -> bool:
    is_hidden = Output(turn.job, None, turn.output).chosen == "none"
    return not is_hidden and turn.output.forces_stream(listener.options.stream)
