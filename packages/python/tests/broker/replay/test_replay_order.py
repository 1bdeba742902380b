"""Every run gets the outcomes of concurrent calls in the same order. `job.sleep(0)` starts the next run."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait

import pytest
from replaying import forever, mistake_of, race, value_of
from waiting import TIMEOUT_S

from agenthub import AnswerTimeout, RetryLater
from agenthub._workers.step_methods import adapter_step
from agenthub._workers.steps.recorder import Recorder

CONTINUE = {"on_change": "continue"}


def check_keys(stream, is_right):
    if is_right:
        value_of(stream)
    else:
        assert "in a later run" in mistake_of(stream)


async def in_task_group(*coroutines):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(each) for each in coroutines]
    return [each.result() for each in tasks]


@pytest.mark.parametrize("together", [asyncio.gather, in_task_group])
@pytest.mark.parametrize("failures", [0, 1])
@pytest.mark.parametrize("is_nested", [False, True])
def test_branches_without_keys_keep_their_own_results(run, effects, together, failures, is_nested):
    async def handler(task, job):
        has_paid = asyncio.Event()

        async def bill(name):
            await job.step("load", lambda: name == "fast" or has_paid.wait())
            paid = await job.step("pay", effects.does(name, name, failures=failures if name == "slow" else 0))
            has_paid.set()
            return paid

        async def both():
            paid = await together(bill("slow"), bill("fast"))
            await job.sleep(0)
            return paid

        return await (job.step("both", both) if is_nested else both())

    assert value_of(run(handler)) == ["slow", "fast"]
    assert effects == {"fast": 1, "slow": 1 + failures}


@pytest.mark.parametrize("cancel", [False, True])
def test_a_race_has_one_winner_and_its_loser_starts_once(run, effects, cancel):
    winners = []

    async def handler(task, job):
        is_decided = asyncio.Event()

        async def slow():
            effects["slow"] += 1
            return await is_decided.wait()

        winners.append(await race(job.step("a", slow), job.step("b", lambda: "b"), cancel=cancel))
        is_decided.set()
        await job.ask("Go on?", answer=object)

    value_of(run(handler, answers=[True]))
    assert winners == ["b", "b"]
    assert effects == {"slow": 1}


@pytest.mark.parametrize("threads", [1, 2])
@pytest.mark.parametrize("slow", ["the winner", "the handler"])
def test_a_race_of_threads_keeps_its_winner_if_a_thread_is_slow_in_a_later_run(run, monkeypatch, slow, threads):
    # As on a busy machine, the pause has passed before the winner has left the SDK.
    monkeypatch.setattr("agenthub._steps.time_limits.TURN_PAUSE_S", 0)
    winners, is_decided = [], threading.Event()

    def delay(thread):
        time.sleep(0.2 if winners and thread == slow else 0)

    def handler(task, job):
        def first():
            job.step("first", lambda: None)
            delay("the winner")
            return "first"

        with ThreadPoolExecutor(threads) as pool:
            offers = [pool.submit(first), pool.submit(job.step, "second", lambda: is_decided.wait(TIMEOUT_S))]
            delay("the handler")
            winners.append([each.result() for each in wait(offers, return_when=FIRST_COMPLETED).done])
            is_decided.set()
        job.sleep(0.001)
        return winners

    assert value_of(run(handler)) == [["first"], ["first"]]


def test_a_race_of_threads_has_one_winner(run):
    winners = []

    def handler(task, job):
        is_decided = threading.Event()
        with ThreadPoolExecutor() as pool:
            slow = pool.submit(job.step, "a", lambda: is_decided.wait(TIMEOUT_S))
            done, _ = wait([slow, pool.submit(job.step, "b", lambda: "b")], return_when=FIRST_COMPLETED)
            winners.append([each.result() for each in done])
            job.step("order", is_decided.set)
        job.sleep(0)

    value_of(run(handler))
    assert winners == [["b"], ["b"]]


def test_a_timeout_around_a_step_is_repeated_without_the_step(run):
    paths = []

    async def handler(task, job):
        try:
            async with asyncio.timeout(0.05):
                paths.append(await job.step("slow", lambda: "slow" if paths else forever()))
        except TimeoutError:
            paths.append(await job.step("fallback", lambda: "fallback"))
        await job.sleep(0)

    value_of(run(handler))
    assert paths == ["fallback"] * 2


def test_a_timeout_that_ends_the_attempt_is_not_repeated(run):
    async def handler(task, job):
        async with asyncio.timeout(0.05 if job.attempt == 1 else None):
            return await job.step("slow", forever if job.attempt == 1 else lambda: "done")

    assert value_of(run(handler)) == "done"


@pytest.mark.parametrize("error", [ValueError(), RetryLater(0.001)])
@pytest.mark.parametrize("is_in_step", [False, True])
def test_steps_that_an_error_has_cancelled_run_in_the_next_attempt(run, error, is_in_step):
    errors = [error]

    async def handler(task, job):
        has_started = asyncio.Event()

        async def fail():
            await has_started.wait()
            if errors:
                raise errors.pop()

        async def work():
            has_started.set()
            return await forever() if errors else "done"

        return await in_task_group(
            job.step("work", work), job.step("fail", fail, retry=False) if is_in_step else fail()
        )

    assert value_of(run(handler)) == ["done", None]


def test_the_reaction_to_a_discarded_error_does_not_hold_back_the_next_attempt(run, effects):
    async def handler(task, job):
        try:
            await job.step("call", effects.does("call", failures=1), retry=False)
        except Exception:
            await asyncio.gather(*(adapter_step(job, "framework", name, int) for name in ("mail", "page")))
            raise
        values = await asyncio.gather(job.step("a", lambda: 1), job.step("b", lambda: 2))
        await job.sleep(0)
        return values

    assert value_of(run(handler)) == [1, 2]


@pytest.mark.parametrize(
    ("later", "warnings"),
    [("new ab", ["changed"]), ("ba", []), ("abc", ["changed"]), ("bc", ["changed"])],
)
def test_a_changed_handler_continues(run, impatient, effects, later, warnings):
    versions = [later, "ab"]

    async def handler(task, job):
        *first, names = versions.pop().split()
        for name in first:
            await job.step(name, effects.does(name))
        values = await asyncio.gather(*(job.step(name, effects.does(name, name)) for name in names))
        await job.sleep(0)
        return "".join(values)

    assert value_of(run(handler, options=CONTINUE), *warnings) == later.split()[-1]
    assert set(effects.values()) == {1}


def test_a_sleep_does_not_take_the_record_of_a_removed_one(run, impatient, hub, mailbox):
    async def handler(task, job):
        if job.attempt == 1:
            await job.sleep(0)
        await job.step("notify", int)
        assert job.attempt > 1
        await job.sleep(0.01)

    value_of(stream := run(handler, options=CONTINUE), "changed")
    assert [each.kind for each in hub.steps(mailbox, stream.id).result(TIMEOUT_S)] == ["sleep", "step", "sleep"]


@pytest.mark.parametrize("keys", [["", ""], ["a", "b"]])
def test_steps_that_overlap_after_other_work_or_in_threads_need_keys(run, keys):
    async def on_loop(task, job):
        both, has_started = asyncio.Barrier(2), threading.Event()

        def meet():
            return both.wait() if all(keys) else asyncio.sleep(0.5)

        async def second():
            await asyncio.to_thread(has_started.wait, TIMEOUT_S)
            await job.step("pay", meet, key=keys[1])

        await asyncio.gather(job.step("pay", lambda: has_started.set() or meet(), key=keys[0]), second())

    def in_threads(task, job):
        meet = threading.Barrier(2, timeout=TIMEOUT_S).wait if all(keys) else lambda: time.sleep(0.5)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda key: job.step("pay", meet, key=key), keys))

    check_keys(run(on_loop), all(keys))
    check_keys(run(in_threads), all(keys))


def test_a_thread_can_run_several_event_loops_one_after_the_other(run):
    def handler(task, job):
        async def pair():
            return await asyncio.gather(job.step("a", lambda: 1), job.step("b", lambda: 2))

        values = [asyncio.run(pair()), job.step("c", lambda: 3), asyncio.run(pair())]
        job.sleep(0)
        return values

    assert value_of(run(handler)) == [[1, 2], 3, [1, 2]]


@pytest.mark.parametrize("has_keys", [False, True])
def test_steps_in_the_order_of_a_set_need_keys(run, has_keys):
    def put(job, name):
        return job.step("put", int, key=name if has_keys else "")

    async def starts_in_any_order(task, job):
        async def branch(name):
            await put(job, name)

        for each in asyncio.as_completed(list(map(branch, "ab"))):
            await each

    async def loops_over_done(task, job):
        done, _ = await asyncio.wait([asyncio.create_task(job.step(name, name.upper)) for name in "ab"])
        for each in done:
            await put(job, each.result())

    for handler in starts_in_any_order, loops_over_done:
        check_keys(run(handler), has_keys)


def test_a_handler_may_poll_a_step_with_the_timeout_of_wait(run):
    async def handler(task, job):
        slow = asyncio.create_task(job.step("slow", lambda: asyncio.sleep(1)))
        await asyncio.wait([slow], timeout=0.2)
        await slow

    value_of(run(handler))


@pytest.mark.parametrize(
    "call",
    [
        lambda job, mailbox, name: job.step(name, name.upper),
        lambda job, mailbox, name: job.publish(mailbox, name, detached=True).result(),
        lambda job, mailbox, name: job.cleanup(mailbox, name).result(),
    ],
    ids=["step", "publish", "cleanup"],
)
def test_no_outcome_of_a_race_arrives_after_its_entry_was_lost(run, monkeypatch, call):
    runs, hand_over = [], Recorder.hand_over

    def lose_the_first(recorder, entry):
        monkeypatch.setattr(Recorder, "hand_over", hand_over)
        recorder._session.abort([recorder._delivery.lease])

    def handler(task, job):
        runs.append(outcomes := [])

        def body():
            with ThreadPoolExecutor() as pool:
                futures = {name: pool.submit(job.bind(call), job, f"{task.to}-child", name) for name in "ab"}
            outcomes.extend(name for name, each in futures.items() if not each.exception())

        job.step("race", body)

    monkeypatch.setattr(Recorder, "hand_over", lose_the_first)
    value_of(run(handler))
    assert runs == [[], ["a", "b"]]


@pytest.mark.parametrize("questions", ["aa", "ab"])
@pytest.mark.parametrize("method", ["ask", "receive"])
def test_equal_waits_in_threads_or_under_as_completed_fail_the_task(run, method, questions):
    async def on_loop(task, job):
        async def branch(question):
            with contextlib.suppress(AnswerTimeout):
                await getattr(job, method)(question, answer=str, timeout_s=0.001)

        for each in asyncio.as_completed([branch(question) for question in questions]):
            await each
        return 1

    def in_threads(task, job):
        both = threading.Barrier(2, timeout=TIMEOUT_S)

        def branch(question):
            both.wait()
            with contextlib.suppress(AnswerTimeout):
                getattr(job, method)(question, answer=str, timeout_s=0.5)

        with ThreadPoolExecutor() as pool:
            return list(pool.map(branch, questions))

    for handler in on_loop, in_threads:
        check_keys(run(handler), questions == "ab")
