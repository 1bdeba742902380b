"""The folds of a task's events: for a new run, and for people."""

import pytest

from agenthub import HubError
from agenthub._steps.journal import fold
from agenthub._steps.listing import StepList
from agenthub._steps.parts import split_result
from agenthub.v1.stream_pb2 import Step, StreamEvent, WaitEnd, WaitKind

ATTEMPT = {"attempt": {"attempt": 1}}
END = {"end": {"result": {"finished_at_ms": 20}}}
INPUT = {"input": {"content": {"text": "yes"}, "at_ms": 9}}
EARLY = {"early_input": {"name": "paid", "content": {"text": "early"}}}
TIMEOUT = {"input": {"timed_out": True}}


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


def opened(id, **fields):
    return {"wait_opened": {"id": id, **fields}}


def waits_of(journal):
    """The kind, the end, the number of that end, and the texts of the inputs."""
    records = journal.wait_records
    return {
        id: (
            WaitKind.Name(each.opened.kind).removeprefix("WAIT_KIND_"),
            each.ended and WaitEnd.Name(each.ended.end).removeprefix("WAIT_END_"),
            each.end_number,
            *(records.taken_input(each, number).content.text for number in each.input_numbers),
        )
        for id, each in records.by_id.items()
    }


@pytest.mark.parametrize(
    ("events", "waits"),
    [
        ([question("q"), INPUT], {"q": ("ASK", "INPUT", 2, "yes")}),
        ([question("q"), EARLY, INPUT], {"q": ("ASK", "INPUT", 3, "yes")}),
        ([question("q", input_name="paid"), INPUT], {"q": ("RECEIVE", "INPUT", 2, "yes")}),
        ([question("q"), TIMEOUT], {"q": ("ASK", "ELAPSED", 2)}),
        ([EARLY, wait("r", input_number=1, input_name="paid")], {"r": ("RECEIVE", "INPUT", 2, "early")}),
        ([wait("s")], {"s": ("SLEEP", "ELAPSED", 1)}),
        ([wait("s"), wait("s", woken=True)], {"s": ("SLEEP", "ELAPSED", 1)}),
        # No answer, a refused answer, a second answer, and a discarded timeout.
        ([question("q")], {}),
        ([question("q"), INPUT, question("q")], {}),
        ([question("q"), TIMEOUT, question("q"), INPUT], {"q": ("ASK", "INPUT", 4, "yes")}),
        ([question("q"), TIMEOUT, step("q", "DISCARDED")], {}),
        # The answer to `suspend` belongs to no wait.
        ([question("q"), question(""), INPUT], {}),
        # These events only show a wait of version 2 to readers.
        ([opened("s", kind="WAIT_KIND_SLEEP"), wait("s")], {"s": ("SLEEP", None, 0)}),
        (
            [question("q"), opened("q", kind="WAIT_KIND_ASK"), question("q", opened_number=2), INPUT],
            {"q": ("ASK", None, 0)},
        ),
    ],
)
def test_the_waits_of_version_1_are_read_as_those_of_version_2(events, waits):
    journal = folded(*events)
    assert (waits_of(journal), journal.count) == (waits, len(events))


def test_a_wait_of_version_1_keeps_its_terms():
    events = question("q", answerers=["group:clerks"]), INPUT, wait("s", at_ms=10, until_ms=510)
    asked, slept = (each.opened for each in folded(*events).wait_records.by_id.values())
    assert (asked.question.text, asked.answerers, slept.duration_ms) == ("?", ["group:clerks"], 500)


def test_an_early_input_that_a_wait_of_version_1_has_taken_is_not_left():
    journal = folded(EARLY, EARLY, wait("r", input_number=1, input_name="paid"))
    assert journal.wait_records.untaken["paid"] == {2}


def test_only_the_records_of_version_1_lack_an_order():
    journal = folded(step("a"), wait("s"), step("b", concurrent=True), opened("t"))
    assert [each for each in "asbt" if journal.lacks_order(each)] == ["a", "s"]


@pytest.mark.parametrize(
    ("events", "continues", "visible", "unmuting"),
    [
        ([chunk("a")], False, "", None),
        ([chunk("a/b"), question("q"), INPUT], True, "a", "q"),
        ([chunk("a"), question("q"), INPUT, chunk("b")], False, "a", "q"),
        ([chunk("a"), ATTEMPT, chunk("b"), question("q"), INPUT], True, "b", "q"),
        ([chunk("a"), question("q"), INPUT, chunk("b"), wait("s")], True, "ab", "s"),
        ([chunk("a"), question("q"), INPUT, chunk("b"), wait("s")], False, "a", "qs"),
        ([step("a"), question("q"), INPUT, step("b")], False, "", "qb"),
        ([chunk("a"), wait("s")], False, "", None),
        ([chunk("a"), question("q"), INPUT, question(""), INPUT], True, "a", None),
    ],
)
def test_the_fold_knows_what_readers_have_of_version_1(events, continues, visible, unmuting):
    """The handler's output is dropped until it gets one of the `unmuting` outcomes. With None, nothing is dropped."""
    journal = folded(ATTEMPT, *events, continues=continues)
    numbers = {id: each.number for id, each in journal.steps.items()}
    numbers |= {id: each.end_number for id, each in journal.wait_records.by_id.items()}
    later = {id for id, number in numbers.items() if not journal.mark.covers("", 1000, id, number)}
    assert {id for id in "ab" if journal.chunks.of(id)} == set(visible)
    assert (later if journal.mark.positions else None) == (unmuting and set(unmuting))


def test_a_step_has_the_last_chunks_of_itself_and_of_its_inner_steps():
    cut_off = chunk("a", "old"), ATTEMPT
    interleaved = chunk("a", "1"), chunk("ab", "other"), chunk("a/b", "2"), chunk("", "handler"), chunk("a", "3")
    journal = folded(*cut_off, *interleaved, step("a", chunk_count=3), chunk("a", "repeat"), step("ab", chunk_count=1))
    assert [each.text for each in journal.steps["a"].chunks] == ["1", "2", "3"]
    assert [each.text for each in journal.steps["ab"].chunks] == ["other"]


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


def test_only_the_answers_to_suspend_are_inputs_of_the_job():
    assert len(folded(question(""), INPUT, question("q"), EARLY, INPUT).inputs) == 1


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


def test_the_list_marks_a_discarded_result():
    listed = StepList()
    events = [step("a"), step("b"), step("c", "FAILED"), step("c", "DISCARDED"), step("b", "DISCARDED"), step("b")]
    for number, event in enumerate(events, 1):
        listed.add(number, StreamEvent(**event))
    assert [each.discarded for each in listed.steps(0)] == [False, True, False, False]


def test_the_list_keeps_the_waits_of_version_1_when_those_of_version_2_follow():
    events = [
        wait("s", at_ms=1, until_ms=2),
        question("q"),
        INPUT,
        opened("r", kind="WAIT_KIND_ASK"),
        question("r", opened_number=4),
        {"input": {"content": {"text": "no"}}},
        {"wait_ended": {"id": "r", "end": "WAIT_END_INPUT", "input_numbers": [6]}},
        opened("t", kind="WAIT_KIND_SLEEP", duration_ms=1),
    ]
    listed = StepList()
    for number, event in enumerate(events, 1):
        listed.add(number, StreamEvent(**event))
    assert [(each.id, each.state, each.result and each.result.text()) for each in listed.steps(20)] == [
        ("s", "succeeded", None),
        ("q", "succeeded", "yes"),
        ("r", "succeeded", "no"),
        ("t", "waiting", None),
    ]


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
