"""The folds of a task's events: for a new run, and for people."""

import pytest

from agenthub import HubError
from agenthub._steps.journal import fold
from agenthub._steps.listing import StepList
from agenthub._steps.parts import split_result
from agenthub.v1.stream_pb2 import Step, StreamEvent

ATTEMPT = {"attempt": {"attempt": 1}}
END = {"end": {"result": {"finished_at_ms": 20}}}
INPUT = {"input": {"content": {"text": "yes"}, "at_ms": 9}}


def chunk(step, text="x"):
    return {"output": {"text": text, "step": step}}


def step(id, state="SUCCEEDED", **fields):
    return {"step": {"id": id, "name": id, "state": f"STEP_STATE_{state}", **fields}}


def question(step, **fields):
    return {"question": {"step": step, "content": {"text": "?"}, **fields}}


def wait(step, **fields):
    return {"wait": {"step": step, **fields}}


def folded(*events, continues=False):
    return fold([StreamEvent(**each) for each in events], continues)


@pytest.mark.parametrize(
    ("events", "continues", "visible", "muted_until"),
    [
        ([chunk("a")], False, set(), ""),
        ([chunk("a/b"), question("q"), INPUT], True, {"a", "a/b"}, "q"),
        ([chunk("a"), question("q"), INPUT, chunk("b")], False, {"a"}, "q"),
        ([chunk("a"), ATTEMPT, chunk("b"), question("q"), INPUT], True, {"b"}, "q"),
        ([chunk("a"), question("q"), INPUT, chunk("b"), wait("s")], True, {"a", "b"}, "s"),
        ([chunk("a"), question("q"), INPUT, chunk("b"), wait("s")], False, {"a"}, "qs"),
        ([step("a"), question("q"), INPUT, step("b")], False, set(), "qb"),
        ([chunk("a"), wait("s")], False, set(), ""),
        ([chunk("a"), question("q"), INPUT, question(""), INPUT], True, {"a"}, ""),
    ],
)
def test_the_fold_knows_what_readers_have(events, continues, visible, muted_until):
    journal = folded(ATTEMPT, *events, continues=continues)
    assert (journal.visible, journal.muted_until) == (visible, set(muted_until))


def test_a_step_has_the_last_chunks_of_itself_and_of_its_inner_steps():
    cut_off = chunk("a", "old"), ATTEMPT
    interleaved = chunk("a", "1"), chunk("ab", "other"), chunk("a/b", "2"), chunk("", "handler"), chunk("a", "3")
    journal = folded(*cut_off, *interleaved, step("a", chunk_count=3), chunk("a", "repeat"), step("ab"))
    assert [each.text for each in journal.steps["a"].chunks] == ["1", "2", "3"]
    assert not journal.steps["ab"].chunks


def test_a_discarded_step_is_forgotten_but_its_cost_is_not():
    failed = step("a", "FAILED", error={"type": "E"}, cost=0)
    assert folded(failed).steps["a"].error.type == "E"
    journal = folded(failed, step("a", "DISCARDED"))
    assert (journal.steps, journal.has_cost) == ({}, True)


@pytest.mark.parametrize("size", [0, 1, 3, 4, 8, 9])
def test_a_result_is_joined_from_its_parts_without_those_of_an_earlier_run(size):
    recorded, result = Step(**step("a")["step"]), bytes(range(size))
    parts = split_result(recorded, result, 4)
    assert all(len(each.result) <= 4 for each in (*parts, recorded))
    stale = {"step_part": {"step": "a", "result": b"old!"}}
    assert folded(stale, *({"step_part": each} for each in parts), {"step": recorded}).steps["a"].result == result


def test_a_missing_part_is_data_loss():
    with pytest.raises(HubError, match="lacks a part") as raised:
        folded(step("a", result_bytes=5, result=b"x"))
    assert raised.value.code.name == "DATA_LOSS"


def test_an_input_belongs_to_the_latest_question_or_to_its_wait():
    early = {"early_input": {"content": {"text": "early"}}}
    events = early, wait("r", input_number=1), wait("s"), question(""), INPUT, question("q"), early, INPUT
    journal = folded(*events, question("again"), INPUT, question("again"))
    assert {id: each and each.content.text for id, each in journal.waits.items()} == {
        "r": "early",
        "s": None,
        "q": "yes",
    }
    assert len(journal.inputs) == 1


def test_the_list_has_each_execution_and_each_wait():
    events = [
        step("a", "FAILED", error={"message": "no"}, at_ms=5, duration_ms=2),
        step("a", "DISCARDED"),
        step("a", result=b"\xff", result_bytes=1, at_ms=6),
        question(""),
        INPUT,
        question("q", input_name="paid", at_ms=7),
        {"input": {"timed_out": True, "at_ms": 8}},
        wait("s", at_ms=10, until_ms=500),
        wait("s", at_ms=11, until_ms=11, woken=True),
        wait("t", at_ms=12, until_ms=500),
    ]
    listed = StepList()
    for number, event in enumerate(events, 1):
        listed.add(number, StreamEvent(**event))
    assert [
        (each.kind, each.state, each.started_at_ms, each.ended_at_ms, each.result) for each in listed.steps(20)
    ] == [
        ("step", "failed", 3, 5, None),
        ("step", "succeeded", 6, 6, None),
        ("receive", "timed_out", 7, 8, None),
        ("sleep", "succeeded", 10, 11, None),
        ("sleep", "waiting", 12, 500, None),
    ]
    assert listed.steps(500)[-1].state == "succeeded"


def test_a_discarded_question_has_no_answer():
    assert folded(question("q"), {"input": {"timed_out": True}}, step("q", "DISCARDED")).waits == {}


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ([question("q", timeout_at_ms=30), END], ("abandoned", None)),
        ([question("q"), question("q")], ("abandoned", None)),
        ([wait("s", until_ms=30), END], ("abandoned", None)),
        ([wait("s", until_ms=10), END], ("succeeded", 10)),
    ],
)
def test_a_wait_is_abandoned_if_its_task_has_ended_first(events, expected):
    listed = StepList()
    for number, event in enumerate(events, 1):
        listed.add(number, StreamEvent(**event))
    first = listed.steps(100)[0]
    assert (first.state, first.ended_at_ms) == expected
