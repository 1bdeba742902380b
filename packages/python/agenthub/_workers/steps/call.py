"""A pending step, wait or sub-task."""

import time
from collections.abc import Callable
from contextvars import ContextVar

from agenthub._base.futures import HubFuture
from agenthub._steps.mistakes import Mistake
from agenthub._steps.order import Kind, OrderedCall
from agenthub._steps.outages import Role
from agenthub._steps.scope_failures import Failure
from agenthub._steps.warnings import describe_call
from agenthub._workers.steps.branches import Branch, current_branch
from agenthub.v1 import task_pb2

current_work: ContextVar[tuple[object, ...]] = ContextVar("agenthub.current_work", default=())
"""The items of `Idling.work` inside which the caller runs, outermost first."""


class Call(OrderedCall):
    """It is created in the branch that makes the call. The lock of the session guards its state."""

    failure: Failure | None = None
    """The error that the handler will get."""
    has_failed = False
    """A sub-task has failed, or was refused."""
    is_finished = False
    """A step has its outcome, so that it makes no further try."""
    on_turn: Callable[[], None] | None = None
    """Called when the outcome is next. It must lead to `Turns.hand_over`."""
    blocked: HubFuture[None] | None = None
    """Set while the call waits for something that needs no worker."""
    wait_id = ""
    """The open wait for which it is blocked."""
    waiter: Branch | None = None
    """The thread that is blocked for the outcome of a sub-task."""
    needs_worker = False
    """A request has a timeout or a callback."""
    is_awaited: Callable[[], bool] | None = None
    """Of a pending request: whether the handler waits for it now."""
    interrupt: Callable[[BaseException], None] | None = None
    """Ends a request with an error."""
    record_number = 0
    """The number of the event with its outcome, or 0."""
    handed: int | None = None
    """For a wait whose outcome the scope has got: how many outcomes the scope had got with this one."""
    question: task_pb2.Content | None = None
    """Of an `ask`."""
    burst = 0
    """Calls have the same number if the handler has made them together. 0 if that is unknown."""
    must_exist = False
    """For a sub-task of a finished step whose function an adapter calls again."""
    flaw: Mistake | None = None
    role: Role = "handler"
    is_known = False
    """An earlier run or try has made it."""
    follows_io = False
    """Its branch has waited for something of its own, while other calls were pending."""

    def __init__(self, call_id: str, kind: Kind, name: str, label: tuple[str, str], key: str = "") -> None:
        self.id, self.kind, self.name = call_id, kind, name
        self.label = label
        """For messages: the method, and the name of the step, the input or the mailbox."""
        self.key = key
        """Of a step, a sleep or a sub-task."""
        self.branch, self.work = current_branch(), current_work.get()
        self.called_at = time.monotonic()

    def mistake(self, text: str, **values: str) -> Mistake:
        return Mistake(text.format(call=describe_call(*self.label, self.key), **values), self.is_known)

    def unblock(self, error: BaseException | None = None) -> None:
        blocked, self.blocked = self.blocked, None
        if blocked and error:
            blocked.set_exception(error)
        elif blocked:
            blocked.set_result(None)
