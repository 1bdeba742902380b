"""Runs a program without its adapter, with it, and with a crash after each step. All runs must behave the same."""

import asyncio
import contextlib
import copy
import difflib
import functools
import inspect
import json
import re
from collections import Counter
from concurrent.futures import CancelledError, ThreadPoolExecutor

import pytest
from mock_provider import MockProvider

from agenthub import App, TaskFailedError
from agenthub._tasks.failures import is_suspension
from agenthub._workers.steps.scope import current_scope
from agenthub.frameworks import run_output
from agenthub.frameworks._shared.approvals import approval_of

MAILBOX = "type:program"
# An adapter streams, so that the task's readers get the text.
STREAM_OPTIONS = "stream", "stream_options"


class World:
    """The surroundings of a program in one trial, and what the program has done to them."""

    def __init__(self, provider, answer, *, durable):
        self.durable, self.url, self.requests = durable, provider.url, provider.requests
        self.origin = provider.origin
        self.store = {}
        """Survives crashes, like a database."""
        self.result = self.error = self.run = None
        self.warnings = []
        self._answer, self._effects = answer, []
        self._earlier_runs = Counter()
        """How often another process has executed each step."""

    def effect(self, *what):
        """Logs something that must happen once."""
        self._effects.append((copy.deepcopy(what), current_scope.get()))

    @property
    def effects(self):
        """Of a step that was cut off, only those of its last execution."""
        last = {scope.id: scope for _, scope in self._effects if scope}
        repeated = self._repeated_steps()
        return [what for what, s in self._effects if not s or s.id not in repeated or s is last[s.id]]

    def answer(self, tool, arguments):
        """For the approvals of a program without the adapter."""
        return approval_of(self._answer(tool, arguments))

    def reply_to(self, question):
        with contextlib.suppress(KeyError, TypeError, ValueError):
            question = question.json()["tool"], question.json()["arguments"]
        return self._answer(*question) if isinstance(question, tuple) else True

    @contextlib.contextmanager
    def keeping_error(self, job=None):
        try:
            yield
        except Exception as error:
            if job and (job.aborted.is_set() or is_suspension(error) or isinstance(error, CancelledError)):
                raise
            self.result, self.error = None, error

    def disturbances(self):
        """Describes each disturbed trial that follows this undisturbed one."""
        return [f"with a crash after step {number} ({step.name})" for number, step in enumerate(self.run.steps, 1)]

    def run_durably(self, harness, hub, program, disturbance, options):
        """`disturbance` is None, or the number of one of the `disturbances`, from 1."""
        run_durably(harness, hub, program, self, disturbance, options)

    def count_questions(self):
        return len(self.run.questions)

    def cut_model_calls(self):
        repeated = self._repeated_steps()
        return sum(repeated[step.id] for step in self.run.steps if step.cost is not None)

    def _repeated_steps(self):
        """How many executions of each step have no record."""
        if not self.run:
            return Counter()
        records = Counter(each.id for each in self.run.events if each.kind == "step" and each.state != "discarded")
        return Counter({step.id: step.runs for step in self.run.steps}) + self._earlier_runs - records


def compare(
    harness,
    hub,
    program,
    model,
    *,
    answer=lambda *_: True,
    stops="",
    is_disturbed=True,
    normalize=lambda body: body,
    world_of=World,
    **options,
):
    """Returns the world of the undisturbed trial with the adapter. `options` are those of the handler.

    With `stops`, that trial must fail or be held with this text, and nothing is compared.
    """

    def trial(*, durable=True, disturbance=None):
        # A server for each trial, because a request of a crashed worker may arrive late.
        with MockProvider() as provider:
            provider.reset(model)
            world = world_of(provider, answer, durable=durable)
            if durable:
                world.run_durably(harness, hub, program, disturbance, options)
            else:
                run_plainly(program, world)
            for mistake in provider.mistakes:
                raise mistake
        return world

    if stops:
        with pytest.raises((TaskFailedError, AssertionError), match=re.escape(stops)):
            trial()
        return None
    plain, undisturbed = trial(durable=False), trial()
    check("with the adapter", plain, undisturbed, normalize)
    for number, where in enumerate(undisturbed.disturbances() if is_disturbed else (), 1):
        disturbed = trial(disturbance=number)
        check(where, plain, disturbed, normalize)
        # The chunks of concurrent runs may alternate.
        texts = undisturbed.run.output, disturbed.run.output
        assert sorted(texts[0]) == sorted(texts[1]), f"{where}, the reader's text differs: {texts}"
        assert disturbed.count_questions() == undisturbed.count_questions(), f"{where}, the questions differ"
    return undisturbed


def run_plainly(program, world):
    def run():
        with world.keeping_error():
            world.result = asyncio.run(program(world)) if inspect.iscoroutinefunction(program) else program(world)

    # Frameworks keep an event loop for each thread.
    with ThreadPoolExecutor() as threads:
        threads.submit(run).result()


def app_of(program, world, options, output="text"):
    """The handler catches the program's exception, because a new attempt has no counterpart in the plain trial."""

    def keep(job, result):
        if not job.aborted.is_set():
            world.result, world.error = result, None

    async def on_loop(task, job):
        with world.keeping_error(job), showing(output):
            keep(job, await program(world))

    def in_thread(task, job):
        with world.keeping_error(job), showing(output):
            keep(job, program(world))

    app = App()
    app.handler(MAILBOX, **options)(on_loop if inspect.iscoroutinefunction(program) else in_thread)
    return app


def showing(output):
    """Gives the agents of a program this `output`. With None, their own options decide."""
    return run_output(output) if output else contextlib.nullcontext()


def with_output(handler, output):
    """The handler, whose agents have this `output`."""

    async def on_loop(*arguments):
        with showing(output):
            return await handler(*arguments)

    def in_thread(*arguments):
        with showing(output):
            return handler(*arguments)

    return functools.wraps(handler)(on_loop if inspect.iscoroutinefunction(handler) else in_thread)


def run_durably(harness, hub, program, world, crash_after, options, output="text", **fields):
    app = app_of(program, world, options, output)
    world.run = harness.run(app, MAILBOX, answers=world.reply_to, crash_after=crash_after, backoff_s=0.001, **fields)
    task = hub.get_task(MAILBOX, world.run.result.task_id, include_history=True).result()
    world.warnings = [f"{each.kind}: {each.message}" for each in task.replay_warnings]


def check(where, plain, durable, normalize):
    def require_equal(what, expected, actual):
        if expected != actual:
            message = f"{where}, the {what}: {actual!r:.2000} instead of {expected!r:.2000}"
            raise AssertionError(message) from durable.error or plain.error

    def error_of(world):
        return None if world.error is None else (type(world.error).__name__, str(world.error))

    def requests_of(world):
        bodies = ({k: v for k, v in each.body.items() if k not in STREAM_OPTIONS} for each in world.requests)
        return Counter(json.dumps(normalize(copy.deepcopy(body)), sort_keys=True, indent=1) for body in bodies)

    require_equal("exception differs", error_of(plain), error_of(durable))
    require_equal("result differs", plain.result, durable.result)
    require_equal("effects differ", sorted(map(repr, plain.effects)), sorted(map(repr, durable.effects)))
    expected, actual = requests_of(plain), requests_of(durable)
    missing, added = expected - actual, actual - expected
    if missing or added.keys() - expected.keys() or added.total() > durable.cut_model_calls():
        lines = difflib.unified_diff(*("\n".join(each).splitlines() for each in (missing, added)), lineterm="")
        raise AssertionError(f"{where}, the requests differ:\n" + "\n".join(lines)[:4000])
    require_equal("replay warnings differ", [], durable.warnings)
