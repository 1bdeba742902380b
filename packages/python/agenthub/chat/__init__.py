"""The back end of the AI SDK's `useChat`, as an ASGI application."""

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from agenthub.chat._erasure import erase_chat, erase_user_chats
    from agenthub.chat._on_finish import FinishedTurn, with_on_finish
    from agenthub.chat._output import emit_part
    from agenthub.chat._route import ChatRoute
    from agenthub.chat._turn import Message, Turn, read_turn
else:
    # The adapters import this package only for `emit_part`, so the other modules are loaded on demand.
    _MODULES = {
        "ChatRoute": "_route",
        "FinishedTurn": "_on_finish",
        "Message": "_turn",
        "Turn": "_turn",
        "emit_part": "_output",
        "erase_chat": "_erasure",
        "erase_user_chats": "_erasure",
        "read_turn": "_turn",
        "with_on_finish": "_on_finish",
    }

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(f"{__name__}.{_MODULES[name]}"), name)

    def __dir__() -> list[str]:
        return [*globals(), *_MODULES]


__all__ = [
    "ChatRoute",
    "FinishedTurn",
    "Message",
    "Turn",
    "emit_part",
    "erase_chat",
    "erase_user_chats",
    "read_turn",
    "with_on_finish",
]
