from collections import Counter

import pytest

from agenthub._base.polling import CALLS_PER_S, Polled, Schedule
from agenthub._requests.progress import LatestProgress
from agenthub.v1.task_pb2 import Progress


def simulate(calls, seconds):
    """Runs the calls on a virtual clock, and returns when which one has run."""
    schedule, now, runs = Schedule(), 0.0, []
    for call in calls:
        schedule.add(call)
    while now < seconds and (taken := schedule.take(now)) is not None:
        if isinstance(taken, float):
            now += taken
        else:
            runs.append((round(now, 3), taken.call))
            schedule.done(taken, taken.call(), now)
    return runs


def test_polling_backs_off_to_a_second_and_speeds_up_after_a_change():
    found = iter([*[Polled.UNCHANGED] * 6, Polled.CHANGED, Polled.CHANGED, Polled.FINISHED])
    times = [at for at, _ in simulate([lambda: next(found)], 60)]
    assert times == [0, 0.1, 0.3, 0.7, 1.5, 2.5, 3.5, 3.6, 3.7]


def test_many_polls_share_the_budget_fairly_after_a_free_first_call():
    runs = simulate([lambda: Polled.CHANGED for _ in range(500)], 10)
    assert sum(at == 0 for at, _ in runs) == 500
    assert len(runs) - 500 == pytest.approx(10 * CALLS_PER_S, rel=0.02)
    assert set(Counter(call for _, call in runs).values()) <= {4, 5}


@pytest.mark.parametrize(
    ("arrivals", "accepted"),
    [
        ("push:a1 push:b1 push:c2", "a1 b1 c2"),
        ("poll:a1 poll:a1 poll:b1 poll:c2", "a1 b1 c2"),
        ("push:a1 poll:a1", "a1"),
        ("poll:a1 push:a1 push:b1", "a1 b1"),
        ("poll:c2 push:a1 push:b2 push:c2", "c2"),
        ("push:a1 push:b1 poll:a1", "a1 b1"),
        ("push:b2 poll:a1", "b2"),
    ],
)
def test_pushed_and_polled_reports_are_accepted_once_and_in_order(arrivals, accepted):
    """A report is a letter and its timestamp."""
    latest = LatestProgress()
    assert accepted.split() == [
        name
        for source, name in (each.split(":") for each in arrivals.split())
        if latest.accept(Progress(message=name, updated_at_ms=int(name[1])), polled=source == "poll")
    ]
