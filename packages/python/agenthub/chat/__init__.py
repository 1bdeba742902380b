"""The back end of the AI SDK's `useChat`, as an ASGI application."""

from agenthub.chat._erasure import erase_chat, erase_user_chats
from agenthub.chat._request import Message, Turn
from agenthub.chat._route import ChatRoute

__all__ = ["ChatRoute", "Message", "Turn", "erase_chat", "erase_user_chats"]
