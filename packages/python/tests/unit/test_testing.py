"""The parts of `agenthub.testing` that need no broker."""

import json
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from agenthub import AnswerTimeout, App
from agenthub.testing._change_rules import Call, are_swapped, lost_calls
from agenthub.testing._comparison import Fact, differences
from agenthub.testing._obstacles import PATIENCE_S, Obstacles
from agenthub.testing._script import Script, TaskKey
from agenthub.testing._scripted_waits import ScriptedWaits
from agenthub.v1 import stream_pb2

VECTORS = json.loads((Path(__file__).parents[4] / "test/conformance/sdk/test-tools.json").read_bytes())
ROOT = TaskKey("type:a", "root")

app = App()
app.handler("type:a", types=["a"])(lambda task: None)


def task(mailbox, state, waits_for, *, id="child", type="a", requester="parent", question=None):
    return SimpleNamespace(**locals())


def receiving(number=1):
    question = SimpleNamespace(number=number, input_name="payment")
    return task("type:a", "suspended", "input", id="root", requester="", question=question)


@pytest.mark.parametrize(
    ("tasks", "message"),
    [
        ([task("type:b", "queued", "no_worker")], "type:b has no handler"),
        ([task("type:b", "queued", "no_worker", requester="")], None),
        ([task("type:b", "queued", "credit")], None),
        ([task("type:a", "queued", "no_worker")], None),
        ([task("type:a", "queued", "type", type="b")], "does not take tasks of the type 'b'"),
        ([receiving()], "waits for the input 'payment'"),
        ([receiving(), task("type:a", "running", "subtasks")], "waits for the input 'payment'"),
        ([receiving(), task("type:b", "queued", "no_worker", requester="")], "waits for the input 'payment'"),
        ([receiving(), task("type:b", "running", "work")], None),
        ([receiving(), task("type:a", "queued", "turn")], None),
    ],
)
def test_only_a_wait_that_nothing_can_end_is_an_obstacle(tasks, message):
    obstacles = Obstacles(app, ROOT)
    obstacles.check(tasks, 0, is_idle=not obstacles.has_work(tasks))
    with pytest.raises(AssertionError, match=message) if message else nullcontext():
        obstacles.check(tasks, PATIENCE_S, is_idle=not obstacles.has_work(tasks))


def test_each_question_has_its_own_patience():
    obstacles = Obstacles(app, ROOT)
    obstacles.check([receiving(1)], 0, is_idle=True)
    obstacles.check([receiving(2)], PATIENCE_S, is_idle=True)
    with pytest.raises(AssertionError):
        obstacles.check([receiving(2)], 2 * PATIENCE_S, is_idle=True)


@pytest.mark.parametrize("first", ["yes", AnswerTimeout])
def test_a_question_whose_write_was_lost_takes_no_second_answer(first):
    def asking(step):
        return stream_pb2.WaitOpened(
            id=step, kind=stream_pb2.WAIT_KIND_ASK, question={"text": "Sure?"}, duration_ms=1000
        )

    script = Script([first, "no"], {})
    waits, questions = ScriptedWaits(ROOT.mailbox, script), [asking(step) for step in "aab"]
    for question in questions:
        waits.opening(question, 0)
    times_out = first is AnswerTimeout
    assert [each.duration_ms for each in questions] == ([1, 1, 0] if times_out else [0, 0, 0])
    assert [each and each.reply.value for each in map(waits.take, "ab")] == [None if times_out else first, "no"]
    assert len(script.questions) == 2


@pytest.mark.parametrize("vector", VECTORS["lostCalls"], ids=lambda vector: vector["title"])
def test_lost_calls_match_the_vectors(vector):
    def calls(run):
        parts = (text.split(":") for text in vector[run].split())
        return [Call(kind, id, name, name, is_old=run != "after") for kind, name, id in parts]

    found = lost_calls(calls("old"), calls("new"), calls("before") + calls("after"))
    assert [each.kind for each in found] == vector["kinds"]


@pytest.mark.parametrize("vector", VECTORS["areSwapped"])
def test_swapped_results_match_the_vectors(vector):
    assert are_swapped(*(vector[run].split() for run in ("old", "new", "switched"))) == vector["expected"]


@pytest.mark.parametrize("vector", VECTORS["differences"], ids=lambda vector: vector["title"])
def test_differences_match_the_vectors(vector):
    expected, actual = ([Fact(*row) for row in vector[run]] for run in ("expected", "actual"))
    assert list(differences(expected, actual, vector["varying"])) == vector["labels"]
