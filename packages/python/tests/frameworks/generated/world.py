"""The surroundings of a generated program, with the case's disturbance."""

import asyncio
import contextlib
import threading
import uuid
from types import SimpleNamespace

import differential
from mock_provider import HttpError, Reply

from generated.clock import CLOCK
from generated.model import reply_to, turn_of
from generated.program import PASSING, TIMEOUT_S, is_passing


class CaseWorld(differential.World):
    def __init__(self, case, release, provider, answer, *, durable):
        super().__init__(provider, answer, durable=durable)
        self.case, self._release = case, release
        self.requests = []
        """Only those that have got a response."""
        self.has_main_ended = self._is_failing = False
        self._runs = self._contacts = 0
        self._failing_contact = self._loop = None
        self._lock = threading.Lock()
        provider.model = self._reply

    def begin_run(self):
        self._loop, self._is_failing = asyncio.get_running_loop(), False
        # The timeout of an unfinished agent run includes the time between runs.
        # If the agent beside it fails the attempt, a run that has ended with a failed step is unfinished again.
        may_reopen = (self.case.second_agent, self.case.disturbance) == ("beside", "error")
        is_timed = self.case.timeout == "run" and (may_reopen or not self.has_main_ended)
        if self._runs and self.case.hour and not is_timed:
            CLOCK.pass_between_runs(3600)
        self._runs += 1

    def reach_service(self):
        """From the failing contact on, all services fail until the next run."""
        with self._lock:
            self._contacts += 1
            self._is_failing |= self._contacts == self._failing_contact
        if self._is_failing:
            raise ConnectionError(PASSING)

    def dawdle(self):
        """Lets the timeout pass, and returns True. But a replay of an agent run that has ended finds a quick service."""
        if not self.has_main_ended:
            asyncio.run_coroutine_threadsafe(CLOCK.pass_on_loops(TIMEOUT_S + 1), self._loop)
        return not self.has_main_ended

    def _reply(self, request):
        try:
            self.reach_service()
        except ConnectionError:
            return HttpError(503, message=PASSING)
        if turn_of(self.case, request) == "slow" and self.dawdle():
            return Reply(delay_s=3600)
        reply = reply_to(self.case, request)
        if not isinstance(reply, HttpError):
            self.requests.append(request)
        return reply

    @contextlib.contextmanager
    def keeping_error(self, job=None):
        with super().keeping_error(job):
            yield
        if self.error and is_passing(self.error):
            raise self.error

    def count_questions(self):
        """By their answers, because the harness also lists a question that a failed attempt has withdrawn."""
        return sum(each.kind in ("input", "early_input") for each in self.run.events)

    def cut_model_calls(self):
        """An invalid response is also requested again if the error of a concurrent branch ends the attempt."""
        steps = [each for each in self.run.events if each.kind == "step" and each.name.startswith("model")]
        discarded = {each.id for each in steps if each.state == "discarded"}
        repeats = sum(each.state == "succeeded" and each.id in discarded for each in steps) - len(discarded)
        return super().cut_model_calls() + (max(repeats, 0) if self.case.second_agent == "beside" else 0)

    def disturbances(self):
        if self.case.disturbance == "error":
            return [f"with a passing error in contact {number + 1} with a service" for number in range(self._contacts)]
        suffix = " on the release" if self.case.disturbance == "release" else ""
        return [each + suffix for each in super().disturbances()]

    def run_durably(self, harness, hub, program, disturbance, options):
        kind, task_id = disturbance and self.case.disturbance, uuid.uuid4().hex
        fields = {"id": task_id, "max_attempts": 5}
        if kind == "error":
            self._failing_contact = disturbance
        if kind == "release":
            self._begin_on_release(harness, hub, disturbance, fields)
        crash_after = disturbance if kind == "crash" else None
        differential.run_durably(harness, hub, program, self, crash_after, options, **fields)

    def _begin_on_release(self, harness, hub, crash_after, fields):
        task = differential.MAILBOX, fields["id"]
        hub.stream(task[0], backoff_s=0.001, **fields)
        first = self._release.run(self.case, self.origin, harness, fields["id"], crash_after)
        scopes = {scope: SimpleNamespace(id=scope[0]) for _, scope in first.effects if scope}
        self._effects += [(what, scopes.get(scope)) for what, scope in first.effects]
        self._earlier_runs, self.has_main_ended, self._runs = first.runs, first.has_main_ended, 1
        # The harness answers only the questions that its own worker asks.
        for step in hub.steps(*task).result():
            if step.state == "waiting" and step.kind == "sleep":
                hub.wake(*task).result()
            elif step.state == "waiting":
                hub.answer(*task, self.reply_to(step.question), question=step.number).result()
