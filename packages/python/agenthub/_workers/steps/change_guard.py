"""Applies the option `on_change` to the calls of one run."""

import threading
import time
from collections.abc import Callable
from functools import partial

from agenthub._base.exits import may_be_ctrl_c
from agenthub._base.futures import running_future
from agenthub._base.logs import log
from agenthub._steps import time_limits, warnings
from agenthub._steps.changed_question import changed_question
from agenthub._steps.handler_options import HandlerOptions, OnChange
from agenthub._tasks.messages import Task
from agenthub._tasks.step_errors import ReplayWarning
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.runners import Runner, wait_despite_cancellation
from agenthub._workers.steps.scope import Scope
from agenthub._workers.steps.turns import Shared


class ChangeGuard:
    """`hold` holds the task with a warning, and with a reason if that says more."""

    def __init__(
        self, options: HandlerOptions, task: Task, shared: Shared, hold: Callable[[ReplayWarning, str | None], None]
    ) -> None:
        self._options, self._task, self._shared, self._hold = options, task, shared, hold
        self._choosing = threading.Lock()
        self._on_change: OnChange | None = None

    def holds(self) -> bool:
        """Whether an unexpected call holds the task. The first call runs the user's function, so it must have no lock."""
        with self._choosing:
            try:
                self._on_change = self._on_change or self._options.on_change_for(self._task)
            except BaseException as error:
                if may_be_ctrl_c(error):
                    raise
                self._on_change = "hold"
                log.exception("on_change has failed for task %s, so it counts as 'hold'", self._task.id)
        return self._on_change == "hold"

    def report(self, change: str, cure: str = warnings.TO_CONTINUE, reason: str | None = None) -> bool:
        """Holds the task and returns True, unless `on_change` accepts the change. Call it like `holds`."""
        if self.holds():
            self._hold(ReplayWarning("held", f"{change}; {cure}"), reason)
            return True
        with self._shared.lock:
            self._shared.recorder.warn(warnings.changed(change))
        return False

    async def start(self, runner: Runner, scope: Scope, call: Call) -> None:
        """Precedes the work of a step or a wait."""
        if not (unexpected := call.unexpected):
            return
        # A recorded cancellation would make the call one that the task has.
        cancellation = await wait_despite_cancellation(runner, unexpected)
        if unexpected.result() and not (call.kind == "wait" and scope.is_abandoned):
            self.diverged(scope, call)
        if cancellation:
            raise cancellation

    async def await_questions(self, runner: Runner, scope: Scope, call: Call) -> None:
        """Delays a wait that would overtake an answer. Holds the task if the scope does not ask for that answer."""
        for _ in range(round(time_limits.STALL_DELAY_S / time_limits.ANSWER_CHECK_INTERVAL_S)):
            with scope.shared.lock:
                if scope.turns.is_closed or not (scope.catch_up and scope.catch_up.overtakes_answer(call)):
                    return
            if not self.holds():
                return
            elapsed = running_future()
            scope.shared.timers.at(
                time.monotonic() + time_limits.ANSWER_CHECK_INTERVAL_S, partial(elapsed.set_result, None)
            )
            await runner.wait(elapsed)
        self._hold(warnings.IGNORED_ANSWER, None)

    def diverged(self, scope: Scope, call: Call) -> None:
        """Holds the task or warns, because the task does not have the call."""
        description = warnings.describe_call(*call.label, call.key)
        if self.holds():
            self._hold(warnings.held(description), reason_of(scope, call))
            return
        with scope.shared.lock:
            scope.shared.recorder.warn(warnings.diverged(description))
            if scope.catch_up:
                scope.catch_up.finish()


def reason_of(scope: Scope, call: Call) -> str | None:
    """None unless the call is a question, and the scope has left out a recorded one."""
    if call.question is None:
        return None
    with scope.shared.lock:
        recorded = scope.shared.recorder.journal.wait_records.first_question_except(scope.id, scope.questions)
    return None if recorded is None else changed_question(recorded, call.question)
