"""Finds the calls in asyncio tasks that a function has neither awaited nor cancelled."""

import asyncio
from collections.abc import Callable, Container, Iterator
from typing import Any
from weakref import WeakKeyDictionary

from agenthub._steps.mistakes import NOT_AWAITED, UNOBSERVED_FAILURE, Mistake
from agenthub._workers.steps.branches import Branch, is_cancelling
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.pending_call import PendingCall
from agenthub._workers.steps.task_watch import TaskWatch, has_callbacks, has_unread_error

# A coroutine in the background may listen for inputs, or sleep until a reminder, as long as the function runs.
BACKGROUND_CALLS = "receive", "sleep", "take_inputs"


class ForgottenTasks:
    """Those of one scope. Call all methods with the lock of the session held."""

    def __init__(self) -> None:
        self._watches: WeakKeyDictionary[asyncio.Task[Any], TaskWatch] = WeakKeyDictionary()
        self._last_calls: dict[asyncio.Task[Any], Call] = {}
        self._prune_at = 64
        self._failed: dict[asyncio.Task[Any], Call] = {}
        self._pending: dict[asyncio.Task[Any], Call] = {}

    @property
    def has_any(self) -> bool:
        return bool(self._failed or self._pending)

    def note_call(self, call: Call, branch: Branch) -> None:
        """Called in a branch that waits for the call, unless that is the branch of its scope."""
        if not isinstance(branch, asyncio.Task):
            return
        if not (watch := self._watches.get(branch)):
            watch = self._watches[branch] = TaskWatch(branch)
        if watch.is_awaited:
            return
        self._last_calls[branch] = call
        if len(self._last_calls) > self._prune_at:
            # A task keeps its result in memory.
            self._last_calls = {task: last for task, last in self._last_calls.items() if may_be_loose(task)}
            self._prune_at = 64 + 2 * len(self._last_calls)

    def note_return(self) -> None:
        """Called when the function has returned, before its waits end."""
        last_calls, self._last_calls = self._last_calls, {}
        for task, call in last_calls.items():
            if self.is_known(task) or has_callbacks(task):
                continue
            if has_unread_error(task):
                self._failed[task] = call
            elif not asyncio.Task.done(task) and call.rank is None:
                self._pending[task] = call

    def is_known(self, branch: Branch) -> bool:
        """Whether the program has awaited or cancelled the branch, as far as its calls have shown."""
        watch = self._watches.get(branch) if isinstance(branch, asyncio.Task) else None
        return is_cancelling(branch) or (watch is not None and watch.is_awaited)

    def is_forgotten(self, branch: Branch, method: str, *, is_prompt: bool) -> bool:
        """For a call after the return: whether its branch is neither the loser of a race nor a background listener.

        With `is_prompt`, the call is made in the same iteration of the loop, as by a task that had not started yet.
        """
        if not isinstance(branch, asyncio.Task) or self.is_known(branch):
            return False
        if is_whole_task(branch):
            return is_prompt
        is_unstarted = is_prompt and branch not in self._watches
        return (is_unstarted or branch in self._pending) and method not in BACKGROUND_CALLS

    def mistakes(self, is_skipped: Callable[[Call, Container[str]], bool]) -> Iterator[Mistake]:
        """Called when the steps of the scope have ended too. See `Scope.is_skipped`."""
        loose = self._failed | self._pending
        ids = {call.id for call in loose.values()}
        for task, call in loose.items():
            if is_skipped(call, ids):
                continue
            if task in self._failed:
                text = UNOBSERVED_FAILURE if call.failure or call.has_failed else ""
            elif call.is_finished:
                text = UNOBSERVED_FAILURE if call.failure and call.failure.kind == "step" else ""
            else:
                text = NOT_AWAITED if is_whole_task(task) or call.label[0] not in BACKGROUND_CALLS else ""
            if text:
                yield call.mistake(text, cure="await or cancel its asyncio task")


def may_be_loose(task: asyncio.Task[Any]) -> bool:
    # Not `task.done()`, which would count as the program's interest.
    return not asyncio.Task.done(task) or has_unread_error(task)


def is_whole_task(task: asyncio.Task[Any]) -> bool:
    """Whether the task consists of one call of the job, so that no code in it reads the outcome."""
    return isinstance(task.get_coro(), PendingCall)
