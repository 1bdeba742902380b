import json
import pickle

import httpx2
import pydantic
import pytest

from agenthub import App, StepError, TaskFailedError
from agenthub._tasks.failures import mark_permanent
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.options import Options
from agenthub.frameworks._shared.refusals import is_signal, refuse
from agenthub.frameworks._shared.steps import recorded_step


class ApiError(Exception):
    def __init__(self, status, *, body=""):
        super().__init__(f"status {status} {body}")
        request = httpx2.Request("POST", "http://model.test/v1?key=secret", headers={"authorization": "secret"})
        self.headers = {"retry-after": "0", "set-cookie": "secret"}
        self.response = httpx2.Response(status, headers=self.headers, request=request, text=body)
        self.status_code, self.type = status, None
        self._code, self._token, self.metadata = status, "secret", {"HTTPHeaders": self.headers}


class Positive(pydantic.BaseModel):
    number: int
    name: str

    @pydantic.field_validator("number")
    @classmethod
    def check(cls, number):
        raise ValueError("not positive")


def throw(error, cause=None):
    raise error from cause


FAILURES = {
    "plain": (lambda: throw(Exception("x", 1)), lambda e: e.args),
    "key": (lambda: {}[1, 2], lambda e: e.args),
    "os": (lambda: throw(OSError(2, "gone", "a.txt")), lambda e: (e.errno, e.filename)),
    "unicode": (b"\xff".decode, lambda e: (e.object, e.start)),
    "json": (lambda: json.loads("{"), lambda e: e.pos),
    "long": (lambda: throw(ValueError("é" * 9000)), lambda e: e.args),
    "http": (lambda: throw(ApiError(401, body="no")), lambda e: (e.type, e.response.text, e.headers["retry-after"])),
    "private": (lambda: throw(ApiError(401)), lambda e: e._code),
    "group": (lambda: throw(ExceptionGroup("both", [KeyError(1), ApiError(401)])), lambda e: repr(e.exceptions)),
    "validation": (lambda: Positive(number=0), lambda e: e.json()),
}


@pytest.mark.parametrize("step_errors", [False, True])
def test_errors_are_equal_in_every_run_also_through_an_outer_step(harness, step_errors):
    def observe(call):
        seen = {}
        for name, (fail, read) in FAILURES.items():
            with pytest.raises(Exception) as original:
                fail()
            with pytest.raises(original.type) as raised:
                call(name, fail)
            seen[name] = raised.type.__name__, str(raised.value), read(raised.value)
        return seen

    def handler(task, job):
        def step(name, function):
            return recorded_step(job, name, function, step_errors=step_errors)

        runs.append(observe(lambda name, fail: step(name, lambda: step("inner", fail))))
        job.sleep(1)

    runs = []
    run = harness.run(handler, "type:a", max_attempts=1)
    assert runs == [observe(lambda _, fail: fail())] * 2
    assert "secret" not in str([step.error.fields for step in run.steps if step.error])


def test_a_program_catches_a_step_error(harness):
    def handler(task, job):
        try:
            recorded_step(job, "pay", lambda: throw(ValueError("no")), step_errors=True)
        except StepError as e:
            seen.append((e.step, e.type, e.message, e.fields, type(e.__cause__), pickle.loads(pickle.dumps(e)).args))
        job.sleep(1)

    seen = []
    harness.run(handler, "type:a")
    assert seen == [("pay", "ValueError", "no", {}, ValueError, ("no",))] * 2


@pytest.mark.parametrize("own", [None, "insufficient_quota"])
def test_the_type_equals_that_of_both_classes(harness, own):
    def handler(task, job):
        error = ApiError(401)
        error.type = own
        try:
            recorded_step(job, "model", lambda: throw(error), step_errors=True)
        except StepError as e:
            return [(e.type == each, e.type != each) for each in ("ApiError", own, "other")]

    assert harness.run(handler, "type:a", check_replay=True).result.json() == [
        [True, False],
        [True, False],
        [False, True],
    ]


def test_reading_an_attribute_that_is_no_data_holds_a_replay(harness):
    def fail():
        error = ValueError()
        error.client = object()
        raise error

    def handler(task, job):
        try:
            recorded_step(job, "pay", fail)
        except ValueError as error:
            return error.client is None

    with pytest.raises(AssertionError, match="is held: .* the attribute 'client' of a recorded ValueError"):
        harness.run(handler, "type:a", check_replay=True)


@pytest.mark.parametrize("step_errors", [False, True])
@pytest.mark.parametrize(("status", "calls"), [(400, 1), (401, 3), (503, 3)])
def test_an_escaping_error_repeats_its_call_unless_that_is_hopeless(harness, status, calls, step_errors):
    async def handler(task, job):
        run = AgentRun(job, "", "", Options(), step_errors=step_errors)
        try:
            await run.model("model", lambda: throw(ApiError(status, body="<p>" * 5000 * (status == 503))))
        except ApiError as error:
            await run.step("log", lambda: None)
            raise error from None

    run = harness.run(handler, "type:a", check=False, max_attempts=3)
    assert {step.name: step.runs for step in run.steps} == {"model": calls, "log": 1}
    assert f"ApiError: status {status}" in run.result.error


@pytest.mark.parametrize(("estimate", "expected"), [(1, False), (100, True)])
def test_a_failed_subtask_is_a_signal_only_if_it_lacks_budget(harness, estimate, expected):
    app = App()
    app.handler("type:child")(lambda task, job: job.step("pay", lambda: 1 / 0, cost=estimate, retry=1))

    @app.handler("type:a")
    def handler(task, job):
        try:
            recorded_step(job, "tool", lambda: job.request("type:child").result())
        except TaskFailedError as error:
            return is_signal(error), error.result.outcome

    assert harness.run(app, "type:a", budget=10, check_replay=True).result.json() == [expected, "failed"]


def test_a_marked_error_is_not_retried(harness):
    def handler(task, job):
        mark_permanent(error := ValueError("tripwire"))
        raise ExceptionGroup("all", [error])

    result = harness.run(handler, "type:a", check=False).result
    assert (result.outcome, result.attempts) == ("failed", 1)


def test_a_caught_refusal_fails_the_task(harness):
    def handler(task, job):
        with pytest.raises(Exception, match="unsupported"):
            raise refuse(job, "unsupported")
        return "fine"

    result = harness.run(handler, "type:a", check=False).result
    assert (result.error, result.attempts) == ("unsupported", 1)
