"""A journal that began in replay version 1 keeps the keys of that version, and its errors are read."""

import pytest

from agenthub import StepError, TaskFailedError
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.options import Options
from agenthub.frameworks._shared.output import Output
from agenthub.frameworks._shared.steps import recorded_step

pytestmark = pytest.mark.usefixtures("version_1")


def test_runs_share_their_keys(harness):
    def handler(task, job):
        results = []
        for prompt in "ab":
            with AgentRun(job, "", prompt, Options()) as run:
                results.append(run.model("model", prompt.upper, run.counted_key("model")))
                results.append(run.tool("tool", prompt.lower, run.call_key("call")))
        return results

    run = harness.run(handler, "type:a", crash_after=3)
    assert (run.result.json(), [step.key for step in run.steps]) == (list("AaBb"), ["", "call", "", "call#2"])


def test_the_output_has_no_parts(harness):
    def handler(task, job):
        Output(job, "parts").emit({"type": "start-step"}, "Hi")

    assert harness.run(handler, "type:a").output == "Hi"


def test_concurrent_runs_need_keys(harness):
    def handler(task, job):
        return [AgentRun(job, "", "", Options(), key=key).suffix for key in task.json()]

    assert harness.run(handler, "type:a", ["a", "b"]).result.json() == ["@a", "@b"]
    with pytest.raises(TaskFailedError, match="at the same time.*run_key"):
        harness.run(handler, "type:a", ["", ""])


@pytest.mark.parametrize(
    ("error", "step_errors"),
    [
        (ValueError("no"), False),
        (ValueError("no"), True),
        (StepError("", "ValueError", 'no\n{"class": "builtins.ValueError", "args": ["no"], "attributes": {}}'), False),
    ],
)
def test_a_recorded_error_has_its_class(harness, error, step_errors):
    def fail():
        raise error

    def handler(task, job):
        with pytest.raises(ValueError, match="^no$") as raised:
            recorded_step(job, "tool", fail, step_errors=step_errors)
        return isinstance(raised.value, StepError)

    assert harness.run(handler, "type:a", crash_after=1, max_attempts=2).result.json() == step_errors
