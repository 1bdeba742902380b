"""Finds the tasks that keep a run from ending."""

from collections.abc import Iterator, Sequence

from agenthub._app.app import App
from agenthub._queries.browse import TaskInfo
from agenthub.testing._script import TaskKey

__tracebackhide__ = True

# How long an obstacle must last, in seconds. A worker that the test has just started may still be connecting.
PATIENCE_S = 1


class Obstacles:
    """Judges consecutive lists of the unfinished tasks."""

    def __init__(self, app: App, root: TaskKey) -> None:
        self.app = app
        self._root = root
        # When each current obstacle was first seen, by its task or question, and its description.
        self._since: dict[tuple[str, str], float] = {}

    def check(self, tasks: Sequence[TaskInfo], now_s: float, *, is_idle: bool) -> None:
        """Raises AssertionError if an obstacle has lasted. Unless all tasks are idle, an input may still be sent."""
        self._since = {each: self._since.get(each, now_s) for each in self._obstacles_in(tasks, is_idle)}
        for (_, description), since_s in self._since.items():
            if now_s - since_s >= PATIENCE_S:
                raise AssertionError(description)

    def has_work(self, tasks: Sequence[TaskInfo]) -> bool:
        """Whether a handler works, or is about to start."""
        return any(
            task.waits_for in ("work", "backoff") or (task.state == "queued" and self._is_handled(task))
            for task in tasks
        )

    def _obstacles_in(self, tasks: Sequence[TaskInfo], is_idle: bool) -> Iterator[tuple[str, str]]:
        for task in tasks:
            # Nobody waits for a task that was only published.
            if not task.requester and (task.mailbox, task.id) != self._root:
                continue
            if task.waits_for in ("no_worker", "type") and not self._is_handled(task):
                yield task.id, no_handler(self.app, task.mailbox, task.type)
            elif is_idle and task.question and (name := task.question.input_name):
                advice = f"add a value or AnswerTimeout to `inputs[{name!r}]`"
                yield f"{task.id}/{task.question.number}", f"{task.mailbox} waits for the input {name!r}: {advice}"

    def _is_handled(self, task: TaskInfo) -> bool:
        if not (handler := self.app.handlers.get(task.mailbox)):
            return False
        types = handler.options.get("types")
        return not types or task.type in types


def no_handler(app: App, mailbox: str, task_type: str = "") -> str:
    if mailbox in app.handlers:
        return f"the handler of {mailbox} does not take tasks of the type {task_type!r}"
    return f"{mailbox} has no handler; the app handles {', '.join(app.handlers) or 'no mailbox'}"


def describe_waits(tasks: Sequence[TaskInfo]) -> str:
    """A line for each task."""
    return "".join(f"\n  task {task.id} of {task.mailbox} is {task.state} ({task.waits_for})" for task in tasks)
