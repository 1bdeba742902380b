"""The asyncio tasks and the threads in which a handler makes its calls."""

import asyncio
import threading
from typing import Any

Branch = asyncio.Task[Any] | threading.Thread


def current_branch() -> Branch:
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:
        return threading.current_thread()


def loop_of(branch: Branch | None) -> asyncio.AbstractEventLoop | None:
    """The loop of a task, unless that has stopped, as after `asyncio.run` in a thread."""
    if branch is None or isinstance(branch, threading.Thread):
        return None
    loop = branch.get_loop()
    return loop if loop.is_running() else None


def is_cancelling(branch: Branch) -> bool:
    return not isinstance(branch, threading.Thread) and branch.cancelling() > 0


def cancel_again(branch: Branch) -> None:
    """Moves a caught cancellation to the task's next `await`, unless the task has left its timeout by then."""

    def cancel(task: asyncio.Task[Any]) -> None:
        if task.cancelling():
            task.uncancel()
            task.cancel()

    if not isinstance(branch, threading.Thread):
        branch.get_loop().call_soon(cancel, branch)


def ignore_exception(branch: Branch) -> None:
    """Keeps asyncio from logging an exception that nobody reads. Called in the branch."""
    if not isinstance(branch, threading.Thread):
        branch.add_done_callback(lambda task: task.cancelled() or task.exception())
