import asyncio
import contextlib
import itertools
import random
import time
from datetime import UTC, datetime
from functools import partial

import pytest

from agenthub.frameworks import run_key
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.numbering import Numbering, Swapped
from agenthub.frameworks._shared.options import Options


@pytest.mark.parametrize(("prompt", "deps"), [("to {}", ""), ("Write.", "{}")])
def test_in_any_order_a_run_gets_its_own_number_or_is_refused(prompt, deps):
    refusals = 0
    for seed in range(500):
        rng, first = random.Random(seed), Numbering()
        starts = [first.start(prompt.format(n), deps.format(n)) for n in range(rng.randint(1, 6))]
        # Any record also names the first run.
        recorded = rng.choice([starts, [starts[0], *rng.sample(starts, rng.randrange(len(starts)))]])
        order, later = rng.choice([starts, rng.sample(starts, len(starts))]), Numbering(recorded)
        try:
            again = [later.start(each.prompt, each.deps) for each in order]
        except Swapped:
            refusals += 1
            assert recorded != starts and order != starts, seed
        else:
            assert set(recorded) <= set(again) and len({each.number for each in again}) == len(starts), seed
    assert refusals


def letters(start, *, has_keys=False, input=lambda name: None):
    """A handler whose runs start in the opposite order after its sleep."""
    names = ["Bob", "Ann"]

    async def handler(task, job):
        async def letter(name):
            prompt, deps, *functions = start(name)
            with (
                run_key(name) if has_keys else contextlib.nullcontext(),
                AgentRun(job, "writer", prompt, Options(), input=input(name), deps=deps, functions=functions) as run,
            ):
                return name, await run.model("model", lambda: f"Dear {name}", run.counted_key("model"))

        names.reverse()
        written = dict(await asyncio.gather(*map(letter, names)))
        await job.sleep(1)
        return written

    return handler


CLOCK = itertools.count()


@pytest.mark.parametrize(
    ("start", "has_keys", "keys"),
    [
        (lambda name: (name, None), False, {"", "#2/1"}),
        (lambda name: ("Write.", {"to": name}), False, {"", "#2/1"}),
        (lambda name: ("Write.", name), False, {"", "#2/1"}),
        (lambda name: ("Write.", None, lambda: name), False, {"", "#2/1"}),
        (lambda name: ("Write.", None, partial(print, {"to": name})), False, {"", "#2/1"}),
        (lambda name: (next(CLOCK), None), True, {"@Ann/1", "@Bob/1"}),
    ],
)
def test_runs_that_start_in_another_order_keep_their_responses(harness, start, has_keys, keys):
    run = harness.run(letters(start, has_keys=has_keys), "type:a")
    assert run.result.json() == {"Ann": "Dear Ann", "Bob": "Dear Bob"}
    assert {step.key: step.runs for step in run.steps} == dict.fromkeys(keys, 1)


def test_a_run_whose_steps_another_has_taken_is_held(harness):
    with pytest.raises(AssertionError, match="is held: .*run_key"):
        harness.run(letters(lambda name: (name if name == "Ann" else next(CLOCK), None)), "type:a")


def test_concurrent_runs_with_changing_prompts_are_held(harness):
    with pytest.raises(AssertionError, match="is held: .*runs of the agent 'writer'.*run_key"):
        harness.run(letters(lambda name: (next(CLOCK), None)), "type:a", check_replay=True)


@pytest.mark.parametrize(
    "start",
    [
        lambda n: (f"Refund {n}.", None),
        lambda n: ("", n),
        lambda n: ("", {"order_id": n}),
        lambda n: (f"Refund 100000000{n}.", None),
        lambda n: (f"Book 1{n}:00.", None),
        lambda n: ("", {"order": {"id": n}}),
        lambda n: ("", {"issue_key": str(n)}),
        lambda n: ("", {"euros": n}),
        lambda n: ("", {"euros": n / 2}),
        lambda n: ("", {"items": [str(n)]}),
        lambda n: ("", [{"sku": str(n)}]),
        lambda order_id: ("", None, lambda: order_id),
    ],
)
def test_a_run_that_would_get_the_steps_of_a_vanished_one_is_held(harness, start):
    def handler(task, job):
        for order in sorted(orders):
            prompt, deps, *functions = start(order)
            with AgentRun(job, "", prompt, Options(), deps=deps, functions=functions) as run:
                run.tool("tool:refund", partial(orders.remove, order), run.call_key("call"))

    orders = set()
    with pytest.raises(AssertionError, match="is held: .* has another prompt or other deps.*run_key"):
        harness.run(handler, "type:a", check_replay=lambda: orders.update([1, 2]))


def test_consecutive_runs_may_have_the_time_in_their_prompts(harness):
    def handler(task, job):
        for name in "Ann", "Bob":
            deps = {"token": str(next(CLOCK)), "deadline": time.monotonic(), "begin": time.time(), "log": [next(CLOCK)]}
            with AgentRun(job, "", f"It is {datetime.now(UTC)}, or {time.time()}.", Options(), deps=deps) as run:
                yield run.tool("tool:greet", name.upper, run.call_key("call"))

    assert harness.run(handler, "type:a", check_replay=True).output == "ANNBOB"


def test_concurrent_runs_may_have_the_time_in_equal_prompts(harness):
    async def handler(task, job):
        async def sample():
            with AgentRun(job, "", f"It is {datetime.now(UTC)}.", Options()) as run:
                return await run.model("model", lambda: "Hi", run.counted_key("model"))

        return await asyncio.gather(sample(), sample())

    assert harness.run(handler, "type:a", check_replay=True).result.json() == ["Hi", "Hi"]


def test_after_new_instructions_concurrent_runs_are_told_apart_by_their_input(harness, caplog):
    run = harness.run(letters(lambda name: (next(CLOCK), None), input=lambda name: name), "type:a")
    assert run.result.json()["Ann"] == "Dear Ann"
    assert "replay warning" not in caplog.text


def test_a_loop_over_the_remaining_keys_continues_with_a_new_run(harness):
    def handler(task, job):
        for name in [each for each in ("Ann", "Bob") if each not in sent]:
            with run_key(name), AgentRun(job, "", name, Options()) as run:
                reply = run.model("model", name.upper, run.counted_key("model"))
            job.step("send", partial(sent.update, {name: reply}), key=name)
            if job.attempt == 1:
                raise ConnectionError

    sent = {}
    harness.run(handler, "type:a")
    assert sent == {"Ann": "ANN", "Bob": "BOB"}


@pytest.mark.parametrize("has_keys", [False, True])
def test_a_reply_never_goes_to_the_next_customer(harness, has_keys):
    sent, errors = {}, [RuntimeError("a passing error")]

    def reply_to(name):
        if name == "Bob" and errors:
            raise errors.pop()
        return f"Dear {name}"

    def handler(task, job):
        for name in [each for each in ("Ann", "Bob") if each not in sent]:
            with run_key(name) if has_keys else contextlib.nullcontext(), AgentRun(job, "", name, Options()) as run:
                reply = run.model("model", partial(reply_to, name), run.counted_key("model"))
            job.step("send", partial(sent.update, {name: reply}), key=name)

    with contextlib.nullcontext() if has_keys else pytest.raises(AssertionError, match="is held: .*run_key"):
        harness.run(handler, "type:a")
    assert sent == {"Ann": "Dear Ann"} | ({"Bob": "Dear Bob"} if has_keys else {})
