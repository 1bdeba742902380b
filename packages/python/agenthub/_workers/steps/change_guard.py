"""Applies the option `on_change` to the calls of one run."""

import threading
from collections.abc import Callable

from agenthub._base.exits import may_be_ctrl_c
from agenthub._base.logs import log
from agenthub._steps import warnings
from agenthub._steps.changed_question import changed_question
from agenthub._steps.handler_options import HandlerOptions, OnChange
from agenthub._steps.progress import RecordedCall
from agenthub._tasks.messages import Task
from agenthub._tasks.step_errors import ReplayWarning
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.catch_up import Blocker
from agenthub._workers.steps.runners import Runner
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
            self._hold(ReplayWarning("held", f"{change}; {cure}" if cure else change), reason)
            return True
        with self._shared.lock:
            self._shared.recorder.warn(warnings.changed(change))
        return False

    async def admit(self, runner: Runner, scope: Scope, call: Call) -> None:
        """Precedes the work of a step or a wait that `is_gated`."""
        if due := await self.blocker_of(runner, scope, lambda: scope.catch_up.due.blocker(call.key)):
            self.diverged(scope, call, due)
        call.is_gated = False
        self._shared.recorder.check_not_held()

    async def await_questions(self, runner: Runner, scope: Scope, call: Call) -> None:
        """Delays a wait that would overtake an answer, until the scope has asked for that answer."""
        with self._shared.lock:
            call.is_gated = not scope.turns.is_closed and scope.catch_up.overtaken_answer(call) is not None
        if call.is_gated:
            if await self.blocker_of(runner, scope, lambda: scope.catch_up.overtaken_answer(call)):
                self.diverge(scope, warnings.IGNORED_ANSWER)
            call.is_gated = False

    def diverged(self, scope: Scope, call: Call, due: RecordedCall) -> None:
        """For a new call that `due` still blocks."""
        described, cure = warnings.describe_call(*call.label, call.key), warnings.TO_CONTINUE
        change = f"{described} is new to this task, but the handler has not repeated {due.describe()}"
        if call.must_exist:
            change = f"{described} is new to the finished {due.describe()}"
        elif call.is_subtask and (due.name, due.key, call.key) == (call.label[1], "", ""):
            change = f"{described} has another payload than in an earlier run"
            cure = f"give it a key if its payload can vary; {cure}"
        self.diverge(scope, change, cure, reason_of(scope, call))

    def diverge(self, scope: Scope, change: str, cure: str = warnings.TO_CONTINUE, reason: str | None = None) -> bool:
        """Like `report`. After an accepted change, the scope need not repeat its calls."""
        if not (is_held := self.report(change, cure, reason)):
            with self._shared.lock:
                scope.catch_up.accept_change()
        return is_held

    async def blocker_of(self, runner: Runner, scope: Scope, blocker: Blocker) -> RecordedCall | None:
        """Waits for the scope's due calls, and returns the one that does not come."""
        with self._shared.lock:
            if scope.lacks_other_branch(due := blocker()):
                return due
            decision = scope.catch_up.wait(blocker)
        if await runner.wait(decision):
            # Another call may have had the change accepted.
            with self._shared.lock:
                return blocker()
        return None


def reason_of(scope: Scope, call: Call) -> str | None:
    """None unless the call is a question, and the scope has left out a recorded one."""
    if call.question is None:
        return None
    with scope.shared.lock:
        waits = scope.shared.recorder.journal.wait_records.by_id
        due = (
            waits[each.id] for each in scope.catch_up.due.by_id.values() if each.method == "ask" and each.id in waits
        )
        return next((changed_question(wait.opened.question, call.question) for wait in due), None)
