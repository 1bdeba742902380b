"""Erases what a chat route has stored."""

from agenthub._base.arguments import InvalidArgument
from agenthub._base.futures import HubFuture
from agenthub._hub import Hub
from agenthub._payloads.values import well_formed
from agenthub._queries.erasures import Erasure, ErasureStage
from agenthub.chat._notes import CHAT_USER_HEADER
from agenthub.chat._request import CHAT_ID, conversation_of


def erase_chat(
    hub: Hub, user: str, chat_id: str, *, dry_run: bool = False, until: ErasureStage = "deleted"
) -> HubFuture[Erasure]:
    """Erases the turns of one chat with their descendants, like `Hub.erase`.

    `user` is what the route's `user` returns, and `chat_id` is the id in `useChat`.
    """
    check_user(user)
    if not isinstance(chat_id, str) or not CHAT_ID.fullmatch(chat_id):
        raise InvalidArgument('chat_id must have 1 to 128 letters, digits, "-" or "_"')
    return hub.erase(context_id=conversation_of(user, chat_id), dry_run=dry_run, until=until)


def erase_user_chats(
    hub: Hub, user: str, *, dry_run: bool = False, until: ErasureStage = "deleted"
) -> HubFuture[Erasure]:
    """Erases all chats of a user in all mailboxes, like `Hub.erase`. The user's other tasks stay."""
    check_user(user)
    return hub.erase(header=(CHAT_USER_HEADER, well_formed(user)), dry_run=dry_run, until=until)


def check_user(user: object) -> None:
    if not isinstance(user, str) or not user:
        raise InvalidArgument("user must be text, and not empty")
