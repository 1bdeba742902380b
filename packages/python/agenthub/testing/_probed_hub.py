"""A hub whose workers report to a probe, and which can crash."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, Unpack

from agenthub._app.app import HubOptions
from agenthub._base.event_loops import OneWakeUp
from agenthub._connection.send_queue import Item
from agenthub._hub import Hub
from agenthub._steps.retry_policy import Retry
from agenthub._tasks.contracts import Target, mailbox_of
from agenthub._tasks.tracing import Span
from agenthub._workers.running_job import RunningJob
from agenthub._workers.settling import HandlerTask
from agenthub._workers.steps.run import RunOptions
from agenthub._workers.steps.runners import Runner
from agenthub._workers.steps.scope import Scope
from agenthub._workers.steps.step import Step
from agenthub._workers.worker import AttachedWorker, Attempt, Worker
from agenthub.testing._probe import Probe, key_of
from agenthub.testing._scripted_waits import SCRIPTED_ANSWERERS
from agenthub.v1 import session_pb2, stream_pb2, task_pb2


class Crash(asyncio.CancelledError):
    """Unwinds a handler whose worker has crashed. `except Exception` lets it pass, in a thread too."""


class ProbedHub(Hub):
    """Stands for one process of a worker. A `version` replaces that of the root's handler."""

    def __init__(self, probe: Probe, version: int | None, /, **options: Unpack[HubOptions]) -> None:
        super().__init__(**options)
        self.probe = probe
        self.has_crashed = False
        self._root_version = version
        self._workers.worker_type = partial(ProbedWorker, self)
        self._send_unchanged = self._session.send_reliably
        self._session.send_reliably = self._send_probed  # type: ignore[method-assign]

    def work(self, mailbox: Target, *arguments: Any, **options: Any) -> Worker:
        if self._root_version is not None and mailbox_of(mailbox) == self.probe.root.mailbox:
            options["version"] = self._root_version
        self.probe.agents.add(options.get("agent") or self._agent)
        return super().work(mailbox, *arguments, **options)

    def _deliver(self, delivery: session_pb2.Delivery) -> None:
        if self.probe.receiving(delivery):
            self.crash()
        if not self.has_crashed:
            super()._deliver(delivery)

    def _send_probed(self, item: Item) -> None:
        if item.kind == "publish" and not self._link.terminated.is_set():
            self.probe.publishing(task_pb2.Task.FromString(item.data))
        if item.kind == "write" and not self._link.terminated.is_set():
            write = session_pb2.Write.FromString(item.data)
            self.probe.writing(write)
            item.data = write.SerializeToString()
        self._send_unchanged(item)

    @property
    def error(self) -> Exception | None:
        """The refusal that has ended the session, if any."""
        return self._link.error

    def crash(self) -> None:
        """Drops the connection without a goodbye, and then aborts all handlers. So nothing more reaches the broker."""
        session = self._session
        with OneWakeUp(), session.lock:
            self._link.terminated.set()
            self._link.disconnect()
            session.abort(list(session.held))
        self.probe.timeline.has_crashed = self.has_crashed = True
        self.probe.changed.set()


class ProbedWorker(AttachedWorker):
    def __init__(self, hub: ProbedHub, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._hub = hub
        self._errors: dict[Attempt, BaseException] = {}

    def _begin(self, attempt: Attempt) -> tuple[RunningJob, Span]:
        probe = self._hub.probe
        for variable, value in probe.context.items():
            variable.set(value)
        job, span = super()._begin(attempt)
        if attempt.delivery.HasField("task"):
            probe.delivered(attempt.delivery.lease, job.task)
            is_root = key_of(job.task) == probe.root
            job.create_steps_with(partial(ProbedStep, self._hub) if is_root else UndelayedStep)
            if is_root and probe.timeline.brief_sleeps is not None:
                job.keep_worker_if(probe.waits[probe.root].keeps_worker)
        return job, span

    def _run_options(self, attempt: Attempt, span: Span, job: RunningJob) -> RunOptions:
        return replace(super()._run_options(attempt, span, job), scripted_answerers=frozenset(SCRIPTED_ANSWERERS))

    def _finish(
        self,
        attempt: Attempt,
        job: RunningJob,
        span: Span,
        outcome: Callable[[], object],
        ended: HandlerTask | None = None,
    ) -> None:
        def observed() -> object:
            try:
                return outcome()
            except BaseException as error:
                self._errors[attempt] = error
                raise

        super()._finish(attempt, job, span, observed, ended)

    def _settle(self, attempt: Attempt, job: RunningJob, settlement: session_pb2.Settlement) -> None:
        error = self._errors.pop(attempt, None)
        if attempt.delivery.HasField("task") and not attempt.aborted.is_set():
            self._hub.probe.settling(job.task, settlement, error)
        super()._settle(attempt, job, settlement)


class UndelayedStep(Step):
    def _retry_delay_ms(self, retry: Retry, failures: int) -> int:
        return 0

    def _postpone(self, retry: Retry, failure: stream_pb2.StepError, requested_ms: int) -> bool:
        return False


class ProbedStep(UndelayedStep):
    def __init__(self, hub: ProbedHub, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._hub = hub
        if self.role == "handler":
            self._result.on_encoded = partial(hub.probe.step_returned, self._name)

    async def _run_and_record(self, runner: Runner, scope: Scope) -> Any:
        self._hub.probe.step_started(self._id)
        value = await super()._run_and_record(runner, scope)
        is_last_try = self._delay_ms is None
        if is_last_try and self._hub.probe.step_ended(self._id, self._name, self._key):
            self._hub.crash()
            raise Crash(f"the worker has crashed after the step {self._name!r}")
        return value
