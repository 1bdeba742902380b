"""Replaces a hub's generated name with the requester that `be: ['#caller']` gives the caller."""

from agenthub._connection.send_queue import Item
from agenthub.v1 import session_pb2, task_pb2


class OwnRequester:
    """The first welcome names the requester. No task is sent before a welcome, so no caller has to wait for the name.

    `generated` is the name to replace, or '' if the hub keeps its name. The lock of the session guards the state.
    """

    def __init__(self, generated: str) -> None:
        self._generated = generated
        self._name = ""
        self.is_known = not generated

    def learn(self, welcome: session_pb2.Welcome) -> None:
        self._name, self.is_known = welcome.own_requester, True

    def delays(self, attach: session_pb2.Attach) -> bool:
        """Whether the attachment must wait for the first welcome."""
        return not self.is_known and attach.mailbox == f"reply:{self._generated}"

    def rename_attachment(self, attach: session_pb2.Attach) -> None:
        if self._name and attach.mailbox == f"reply:{self._generated}":
            attach.mailbox, attach.agent = f"reply:{self._name}", self._name

    def rename_task(self, item: Item) -> None:
        if self._name and item.kind == "publish":
            task = task_pb2.Task.FromString(item.data)
            if task.requester == self._generated:
                task.requester = self._name
                item.data = task.SerializeToString()
