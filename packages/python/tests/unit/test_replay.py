"""The pure parts of a replay."""

import math
import pickle

import pytest

from agenthub import HubError, PermanentError, Retry, StepError
from agenthub._steps.entries import Entry
from agenthub._steps.journal import Tries, fold
from agenthub._steps.order import CANCELLED, LIVE, Order, OrderedCall
from agenthub._steps.replay_plan import plan_of
from agenthub._steps.retry_policy import StepPolicy, delay_ms
from agenthub._steps.scope_failures import Failure, LaterCall, ScopeFailures
from agenthub.v1.stream_pb2 import StreamEvent

ATTEMPT = {"attempt": {"attempt": 1}}
QUESTION = {"question": {"step": "q", "opened_number": 1}}


def step(id, state="SUCCEEDED", **fields):
    return {"step": {"id": id, "state": f"STEP_STATE_{state}", **fields}}


def handed(id, **fields):
    return {"hand_over": {"id": id, **fields}}


def cancelled(id):
    return handed(id, cancelled_after_ms=0)


def chunk(text):
    return {"output": {"text": text, "step": "a"}}


def suspended(position):
    return {"suspended": {"scopes": [{"position": position}]}}


def folded(*events, continues=False):
    return fold([StreamEvent(**each) for each in events], continues)


def play(entries, script):
    """`+` calls a step and `?` a request, `!` ends a call, `-` cancels it, and `~` gives up. `*` marks a new entry."""
    order, seen = Order(Entry(id, number, *counts) for number, (id, *counts) in enumerate(entries)), []
    for action in script.split():
        seen.append(action)
        if action == "~":
            order.skip_loose() or order.diverge()
        elif action[0] in "+?":
            order.add(OrderedCall(action[1], "step" if action[0] == "+" else "request"))
        else:
            order.set_outcome(order.pending[action[1]], LIVE if action[0] == "!" else CANCELLED)
        while (call := order.expected()) and call.is_ready:
            seen.append(call.id + "*" * bool(order.hand_over(call)))
    return " ".join(seen)


@pytest.mark.parametrize(
    ("entries", "trace"),
    [
        ([], "+a !a a +b !b b"),
        ([], "+a +b !b b* !a a* +c !c c"),
        ([], "+a -a a*"),
        ([("b", 0, 2), ("a", 1, 2)], "+a !a +b !b b a"),
        ([("a", 0, 2)], "+a !a +b a !b b*"),
        ([("b", 0, 2), ("a", 1, 2, 5)], "+a !a +b !b b -a a"),
        ([("b", 0, 2), ("a", 1, 2, 5)], "+a +b -a !b b a"),
        ([("a", 1, 2)], "?r +a !a !r r a"),
        ([("a", 0, 2)], "?r !r +a !a a r*"),
        ([("a", 0, 1)], "+n !n n +a !a a"),
        ([("x", 0, 3), ("b", 1, 3), ("a", 2, 3)], "+n !n n +a +b !a ~ !b b a"),
        ([("x", 1, 2, None, True), ("b", 2, 3, None, True)], "+a +b !a !b ~ b a*"),
        ([("a", 5, 7, None, True)], "+a !a +b a"),
        ([("a", 5, 7, None, True), ("b", 6, 8, None, True)], "+a !a ~ a +b !b +c b"),
        ([("x", 0, 1), ("y", 1, 2), ("b", 2, 4), ("a", 3, 4)], "+y !y ~ y +x !x x +a !a +b !b b a"),
        ([("x", 0, 1), ("y", 1, 2), ("b", 2, 4)], "+y !y ~ y +x !x x +b !b +a b"),
        ([("b", 7, 9), ("a", 8, 9), ("d", 9, 11), ("c", 10, 11)], "+a +b !a !b ~ b a +c !c +d !d d c"),
        ([("x", 0, 2), ("b", 1, 3), ("a", 2, 3)], "+m +n !n ~ n* +a !a a"),
    ],
)
def test_outcomes_follow_the_entries_and_then_their_arrival(entries, trace):
    assert play(entries, " ".join(each for each in trace.split() if not each[0].isalpha())) == trace


def test_many_items_in_another_order_stall_only_a_few_times():
    order, stalls = Order(Entry(str(each), each, each, each + 1) for each in range(1000)), 0
    for each in range(1000):
        order.add(call := OrderedCall(str(each ^ 1), "step"))
        if not order.expected():
            stalls += 1
            order.diverge()
        assert order.expected() is call
        order.hand_over(call)
    assert stalls < 20


@pytest.mark.parametrize(
    ("events", "remaining"),
    [
        ([handed("a"), handed("b"), handed("a")], "b a"),
        ([cancelled("a"), step("x", "FAILED"), handed("b"), cancelled("c"), step("x", "DISCARDED")], "a b?"),
        ([step("x", "FAILED"), cancelled("a"), handed("x"), step("x", "DISCARDED"), handed("b")], "a b"),
        ([handed("a"), cancelled("b"), cancelled("c"), step("b", "DISCARDED")], "a"),
    ],
)
def test_a_discard_drops_the_later_cancellations_and_loosens_the_later_entries(events, remaining):
    assert " ".join(each.id + "?" * each.is_loose for each in folded(*events).entries[""].remaining()) == remaining


def test_a_discarded_cancellation_keeps_the_result_of_its_step():
    assert "a" in folded(step("a"), cancelled("a"), step("a", "DISCARDED")).steps


def test_a_discarded_cancellation_keeps_the_final_error_of_its_step():
    failed = step("a", "FAILED", error={"final": True})
    assert "a" in folded(failed, cancelled("a"), step("a", "DISCARDED", subtask=True)).steps


def test_the_delay_after_a_failed_try_passes_with_the_times_of_later_steps():
    journal = folded(step("a", "FAILED", at_ms=1000, retry_after_ms=500), step("b", at_ms=1200))
    assert journal.passed_ms(journal.tries["a"]) == 200


def test_the_tries_since_the_last_discard_count():
    tried = step("a", "FAILED", retry_after_ms=7)
    journal = folded(tried, step("a", "FAILED"), step("a", "DISCARDED"), tried)
    assert (journal.steps, journal.tries) == ({}, {"a": Tries(ever=3, counted=1, delay_ms=7)})


@pytest.mark.parametrize(
    ("events", "continues", "missing"),
    [
        ([chunk("1"), step("a")], True, ""),
        ([chunk("0"), ATTEMPT, chunk("1"), step("a")], False, "1"),
        ([chunk("1"), QUESTION, chunk("2"), step("a")], False, "2"),
        ([chunk("1"), chunk("2"), step("a"), ATTEMPT, chunk("1"), QUESTION], False, "2"),
        ([chunk("1"), step("a", "FAILED", error={"final": True})], False, ""),
    ],
)
def test_a_step_repeats_the_chunks_that_readers_lack(events, continues, missing):
    assert "".join(each.text for each in folded(*events, continues=continues).missing_chunks("a")) == missing


@pytest.mark.parametrize(
    ("events", "continues", "position"),
    [
        ([suspended(1), QUESTION, suspended(2)], True, 2),
        ([suspended(1), QUESTION, suspended(2)], False, 1),
        ([suspended(1)], False, None),
        ([suspended(1), QUESTION, {"question": {}}], True, None),
    ],
)
def test_output_is_muted_up_to_the_suspension_that_readers_have_kept(events, continues, position):
    assert folded(*events, continues=continues).mark.positions.get("") == position


@pytest.mark.parametrize("event", [step("a", chunk_count=1), {"step": {"id": "a", "state": 99}}])
def test_missing_chunks_and_unknown_states_are_data_loss(event):
    with pytest.raises(HubError) as raised:
        folded(event)
    assert raised.value.code.name == "DATA_LOSS"


@pytest.mark.parametrize(
    ("kind", "is_final", "later", "escapes", "verdict"),
    [
        ("step", False, [], False, "discard"),
        ("step", False, ["step"], True, "replay confirmation"),
        ("step", False, ["step"], False, "replay confirmation"),
        ("step", False, ["wait"], False, ""),
        ("step", True, [], True, "replay"),
        ("step", True, ["step"], True, "replay confirmation"),
        ("step", True, ["request"], True, "replay confirmation"),
        ("subtask", False, [], True, "discard"),
        ("subtask", False, ["request"], True, "replay confirmation"),
        ("cancellation", False, [], False, "discard"),
        ("cancellation", False, ["step"], False, ""),
    ],
)
def test_what_a_failed_handler_discards(kind, is_final, later, escapes, verdict):
    failures, failure = ScopeFailures(), Failure(kind, "a", PermanentError(), is_final=is_final)
    failures.add(failure)
    for each in later:
        failures.called(LaterCall(each, "b"))
    error = failure.error if escapes else ValueError()
    decisions, _ = failures.decide(error, can_plan=True)
    plan = plan_of(decisions, {})
    planned = [field.name.replace("discard", "replay") for field, _ in plan.ListFields()] if plan else []
    assert ["discard"] * (decisions[failure].runs_again == "retry") + planned == verdict.split()


@pytest.mark.parametrize(
    ("branch", "handles", "is_final"),
    [("own", False, True), (None, False, True), ("other", False, False), ("other", True, True)],
)
def test_only_code_that_may_have_got_an_error_compensates_for_it(branch, handles, is_final):
    failures, failure = ScopeFailures(), Failure("step", "a", ValueError())
    failures.add(failure, "own")
    failures.called(LaterCall("publish", "b", branch, handles=failure.error if handles else None))
    assert failures.decide(failure.error, can_plan=True)[0][failure].ends_scope == is_final


@pytest.mark.parametrize(
    ("failures", "random", "expected"), [(1, 0, 500), (1, 1, 1000), (3, 1, 4000), (9999, 1, 60000)]
)
def test_the_delay_doubles_up_to_its_limit(failures, random, expected):
    assert delay_ms(Retry(), failures, random) == expected


def test_jitter_does_not_make_a_long_delay_local():
    assert [delay_ms(Retry(), 4, random) for random in (0, 1)] == [5001, 8000]
    assert [delay_ms(Retry(backoff_s=5), 1, random) for random in (0, 1)] == [2500, 5000]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ((None, None), (Retry(2), 9)),
        ((True, 1), (Retry(), 1)),
        ((3, -1), (Retry(3), 0)),
        ((False, math.inf), (None, None)),
    ],
)
def test_an_option_replaces_its_default(options, expected):
    assert StepPolicy(Retry(2), 9).overridden(*options) == StepPolicy(*expected)


@pytest.mark.parametrize("options", [{"max_attempts": 0}, {"backoff_s": -1}, {"max_backoff_s": "1m"}])
def test_an_invalid_policy_is_refused(options):
    with pytest.raises(ValueError, match=next(iter(options))):
        Retry(**options)


def test_a_pickled_error_keeps_its_fields_and_its_own_attributes_win():
    error = pickle.loads(pickle.dumps(StepError("a", "E", "m", fields={"code": 1, "type": "card"}, final=True)))
    assert (error.code, error.type, error.final) == (1, "E", True)
