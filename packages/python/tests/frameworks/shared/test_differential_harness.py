"""The harness accepts a correct program, and notices each kind of difference."""

import json
import urllib.request

import pytest
from mock_provider import turns

from agenthub import current_job
from agenthub._tasks.step_errors import ReplayWarning
from agenthub.frameworks._shared.approvals import ask_approval
from agenthub.frameworks._shared.refusals import run_of
from agenthub.frameworks._shared.steps import recorded_step


def program_with(fault):
    def program(world):
        def has(name):
            return world.durable and fault == name

        def step(name, function):
            is_recorded = world.durable and not has(f"unrecorded {name}")
            return (
                recorded_step(current_job(), name, function, calls_model=name == "model") if is_recorded else function()
            )

        def ask_model():
            body = {"model": "m", "messages": [{"role": "user", "content": "Bye" if has("prompt") else "Hi"}]}
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with opener.open(f"{world.url}/chat/completions", json.dumps(body).encode()) as response:
                cart.append(json.load(response)["choices"][0]["message"]["content"])
            return cart[0]

        cart = []
        item = step("model", ask_model)
        step("tool", lambda: world.effect("order", item))
        step("last", lambda: None)
        if has("exception"):
            raise ValueError("planted")
        if has("warning"):
            with (run := run_of(current_job())).lock:
                run.recorder.warn(ReplayWarning("late", "planted"))
        return cart if has("lost state") else [item]

    return program


def test_a_correct_program_passes(compare):
    seen = compare(program_with(None), turns("tea"))
    assert seen.result == ["tea"]
    assert seen.effects == [("order", "tea")]
    assert [each.prompt for each in seen.requests] == ["Hi"]


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("prompt", "with the adapter, the requests differ"),
        ("exception", "with the adapter, the exception differs"),
        ("warning", "with the adapter, the replay warnings differ"),
        ("lost state", r"after step 1 \(model\), the result differs"),
        ("unrecorded model", r"after step 1 \(tool\), the requests differ"),
        ("unrecorded tool", r"after step 2 \(last\), the effects differ"),
    ],
)
@pytest.mark.short
def test_a_planted_difference_is_noticed(compare, fault, message):
    with pytest.raises(AssertionError, match=message):
        compare(program_with(fault), turns("tea"))


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (True, (True, "")),
        ("true", (True, "")),
        (False, (False, "")),
        ({"approved": True}, (True, "")),
        ({"approved": False, "reason": "too much"}, (False, "too much")),
    ],
)
def test_both_trials_get_the_answer_to_an_approval(compare, answer, expected):
    def program(world):
        approval = ask_approval(current_job(), "pay", "1", {}) if world.durable else world.answer("pay", {})
        return bool(approval), approval.reason

    assert compare(program, turns(""), answer=lambda *_: answer).result == expected
