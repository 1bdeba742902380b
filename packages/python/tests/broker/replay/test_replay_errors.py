"""The retries, the timeouts and the errors of steps."""

import asyncio
import contextlib
import threading
from concurrent.futures import CancelledError, ThreadPoolExecutor
from functools import partial

import grpc
import pytest
from replaying import HOUR_S, forever, mistake_of, value_of
from waiting import TIMEOUT_S, state_of, until

from agenthub import App, Hub, HubError, PermanentError, Retry, RetryLater, StepError, Upload
from agenthub._steps.ids import idempotency_key
from agenthub._steps.scope_failures import Failure
from agenthub._workers.steps.recorder import Recorder
from agenthub._workers.steps.step import Step
from agenthub.v1.admin_pb2 import ReplayDeadLettersRequest

FAST = Retry(3, backoff_s=0.001)


def booking(effects, failures):
    def handler(task, job):
        job.step("reserve", effects.does("reserve"))
        try:
            job.step("charge", effects.does("charge", failures=failures))
        except StepError:
            job.step("release", effects.does("release"))
            raise

    return handler


def replay(hub, mailbox, **options):
    hub._link.call(lambda: hub._link.admin.ReplayDeadLetters, ReplayDeadLettersRequest(mailbox=mailbox, **options))


@pytest.mark.parametrize(
    ("retry", "failures", "outcome", "counts", "warnings"),
    [
        (FAST, 2, "succeeded", [1, 3], []),
        (FAST, 3, "failed", [1, 3, 1], []),
        (False, 1, "failed", [1, 1, 1], []),
    ],
)
def test_a_compensation_follows_only_a_final_error(run, effects, retry, failures, outcome, counts, warnings):
    stream = run(booking(effects, failures), options={"step_retry": retry})
    assert (stream.result.outcome, list(effects.values()), stream.warnings) == (outcome, counts, warnings)


def test_a_replay_after_a_compensation_needs_a_confirmation(hub, mailbox, effects):
    app = App(step_retry=FAST)
    app.handler(mailbox)(booking(effects, 4))
    app.attach(hub)
    assert "charge is down" in str(hub.request(mailbox, id="a", retain=True).exception(TIMEOUT_S))
    with pytest.raises(HubError, match=r'step\("charge"\) would run again'):
        replay(hub, mailbox)
    replay(hub, mailbox, confirm=True)
    until(lambda: state_of(hub, mailbox, "a") == "succeeded")
    assert effects == {"reserve": 1, "charge": 5, "release": 1}


@pytest.mark.parametrize("is_in_step", [False, True])
def test_a_compensation_in_a_branch_that_an_error_has_cancelled_makes_the_error_final(run, is_in_step):
    effects, failures = [], [ConnectionRefusedError("the service is down")]

    async def handler(task, job):
        is_reserved = asyncio.Event()

        async def check():
            await is_reserved.wait()
            if failures:
                raise failures.pop()

        async def work():
            is_reserved.set()
            await asyncio.sleep(TIMEOUT_S if "release" not in effects else 0)

        async def book():
            await job.step("reserve", lambda: effects.append("reserve"))
            try:
                await (job.step("prepare", work) if is_in_step else work())
                await job.step("charge", lambda: effects.append("charge"))
            except asyncio.CancelledError:
                await job.step("release", lambda: effects.append("release"))
                raise

        async with asyncio.TaskGroup() as group:
            group.create_task(book())
            group.create_task(job.step("check", check, retry=False))

    outcome = run(handler).result.outcome
    assert (outcome, effects) == ("failed", ["reserve", "release"])


def test_retry_later_in_the_loser_of_a_race_excuses_its_unawaited_request(run, mailbox):
    async def handler(task, job):
        has_begun = asyncio.Event()

        async def busy():
            has_begun.set()
            await asyncio.sleep(0.1)
            raise RetryLater(0.01)

        async def loser():
            request = job.request(f"{mailbox}-idle")
            await job.step("busy", busy)
            await request

        racing = asyncio.ensure_future(job.step("loser", loser))
        await asyncio.wait(
            [racing, asyncio.ensure_future(job.step("winner", has_begun.wait))], return_when="FIRST_COMPLETED"
        )
        return "won"

    assert value_of(run(handler)) == "won"


@pytest.mark.parametrize("is_in_step", [False, True])
def test_a_step_that_retry_later_has_cancelled_continues_with_its_try(run, is_in_step):
    tries = []

    async def handler(task, job):
        is_first, is_in_second_try = not tries, asyncio.Event()

        async def busy():
            if is_first:
                await is_in_second_try.wait()
                raise RetryLater(0.01)

        async def lookup():
            tries.append(job.step_attempt)
            if job.step_attempt == 1:
                raise ValueError("declined")
            is_in_second_try.set()
            if is_first:
                await forever()

        def retried():
            return job.step("lookup", lookup, retry=FAST)

        tasks = [
            asyncio.ensure_future(job.step("busy", busy)),
            asyncio.ensure_future(job.step("outer", lambda: retried()) if is_in_step else retried()),
        ]
        try:
            await asyncio.gather(*tasks)
        finally:
            tasks[1].cancel()
            await asyncio.wait(tasks)

    value_of(run(handler))
    assert tries == [1, 2, 2]


def test_a_wait_that_retry_later_has_cancelled_leaves_the_races_beside_it_their_winners(run, mailbox):
    winners = []

    async def handler(task, job):
        is_first = not winners

        async def first_of(*calls):
            tasks = [asyncio.ensure_future(each) for each in calls]
            try:
                done, _ = await asyncio.wait(tasks, return_when="FIRST_COMPLETED")
                return done.pop().result()
            finally:
                for each in tasks:
                    each.cancel()
                await asyncio.wait(tasks)

        async def busy():
            if is_first:
                raise RetryLater(0.01)

        async def work():
            await first_of(job.step("a", lambda: "a"), job.step("b", forever))
            slow, fast = (asyncio.ensure_future(job.request(f"{mailbox}-{each}")) for each in ("slow", "fast"))
            done, _ = await asyncio.wait([slow, fast], return_when="FIRST_COMPLETED")
            winners.append("slow" if slow in done else "fast")
            await asyncio.gather(slow, fast)
            await job.step("busy", busy)

        await first_of(job.sleep(HOUR_S), work())

    async def ends_second(task, job):
        while not winners:
            await asyncio.sleep(0.01)

    value_of(run(handler, workers={"slow": ends_second, "fast": lambda task, job: None}))
    assert winners == ["fast", "fast"]


def test_a_wait_that_ends_with_the_handler_excuses_the_unawaited_request_of_a_loser(run, mailbox):
    def handler(task, job):
        has_requested = threading.Event()

        def loser():
            request = job.request(f"{mailbox}-idle")
            has_requested.set()
            job.sleep(HOUR_S)
            request.result()

        pool = ThreadPoolExecutor(1)
        pool.submit(job.bind(job.step), "loser", loser)
        pool.shutdown(wait=False)
        job.step("winner", partial(has_requested.wait, TIMEOUT_S))
        return "won"

    assert value_of(run(handler)) == "won"


def test_the_cancellation_of_a_step_excuses_its_unawaited_request(run, mailbox):
    async def handler(task, job):
        has_requested = asyncio.Event()

        async def loser():
            request = job.request(f"{mailbox}-idle")
            has_requested.set()
            await forever()
            await request

        losing = asyncio.ensure_future(job.step("loser", loser))
        await has_requested.wait()
        losing.cancel()
        await asyncio.wait([losing])
        return "won"

    assert value_of(run(handler)) == "won"


def test_a_step_that_retry_later_has_cancelled_does_not_undo_its_inner_steps(run):
    effects = []

    async def handler(task, job):
        is_first, is_reserved = not effects, asyncio.Event()

        async def busy():
            await is_reserved.wait()
            if is_first:
                raise RetryLater(0.01)

        async def book():
            await job.step("reserve", lambda: effects.append("reserve"))
            is_reserved.set()
            try:
                await (forever() if is_first else job.step("charge", lambda: effects.append("charge")))
            except asyncio.CancelledError:
                await job.step("release", lambda: effects.append("release"))
                raise

        async with asyncio.TaskGroup() as group:
            group.create_task(job.step("book", book))
            group.create_task(job.step("busy", busy))

    value_of(run(handler))
    assert effects == ["reserve", "charge"]


@pytest.mark.parametrize("by_timeout", [False, True])
def test_an_input_whose_hand_over_is_written_precedes_a_cancellation(run, monkeypatch, by_timeout):
    hand_over, on_hand_over, seen = Recorder.hand_over, [], []

    def cancelling(recorder, entry):
        hand_over(recorder, entry)
        if on_hand_over:
            on_hand_over.pop()()

    monkeypatch.setattr(Recorder, "hand_over", cancelling)

    async def handler(task, job):
        async def read():
            async with asyncio.timeout(None) as limit:
                on_hand_over.append(partial(limit.reschedule, 0) if by_timeout else asyncio.current_task().cancel)
                seen.append(await job.receive("mail"))
            await asyncio.sleep(0.05)
            seen.append("goes on")

        async def body():
            beside = asyncio.ensure_future(job.sleep(HOUR_S))
            await asyncio.wait([asyncio.ensure_future(read())])
            beside.cancel()

        await job.step("read", body)

    value_of(run(handler, early=[("mail", "hello")]))
    assert seen == ["hello", *["goes on"] * by_timeout]


def test_a_confirmed_replay_repeats_a_response_that_an_adapter_has_rejected(hub, mailbox):
    responses = ["valid", "invalid"]

    def handler(task, job):
        scope = job._open_run().root
        step_id = scope.prepare().peek("model", "")
        if job.step("model", responses.pop) == "invalid":
            scope.failures.add(Failure("step", step_id, error := PermanentError("invalid"), "model"))
            job.step("release", int)
            raise error

    hub.work(mailbox, handler)
    assert hub.request(mailbox, id="a", retain=True).exception(TIMEOUT_S)
    with pytest.raises(HubError, match="would run again"):
        replay(hub, mailbox)
    replay(hub, mailbox, confirm=True)
    until(lambda: state_of(hub, mailbox, "a") == "succeeded")


def reports_the_error(job, call):
    try:
        job.step("call", call, retry=1)
    except StepError:
        job.step("report", int)
        raise PermanentError("given up") from None


def fails_in_an_inner_step(job, call):
    job.step("outer", lambda: job.step("call", call, retry=1), retry=FAST)


@pytest.mark.parametrize("handler", [reports_the_error, fails_in_an_inner_step])
def test_a_replay_runs_the_failed_step_again(hub, mailbox, effects, handler):
    hub.work(mailbox, lambda task, job: handler(job, effects.does("call", failures=1)))
    assert hub.request(mailbox, id="a", retain=True).exception(TIMEOUT_S)
    replay(hub, mailbox, confirm=handler is reports_the_error)
    until(lambda: state_of(hub, mailbox, "a") == "succeeded")
    assert effects == {"call": 2}


@pytest.mark.parametrize("emits", [False, True])
def test_tries_share_their_key_and_inner_calls_and_readers_keep_only_the_last(run, effects, emits):
    tries, keys = [], set()

    def handler(task, job):
        def call():
            tries.append((job.step_attempt, job.is_last_step_attempt))
            keys.add(job.step_key)
            job.step("inner", effects.does("inner"))
            job.request(f"{task.to}-child").result()
            if emits:
                job.emit(f"try {job.step_attempt}")
            assert job.is_last_step_attempt

        job.step("first", lambda: job.emit("first ") and None)
        job.step("call", call, retry=FAST)

    value_of(stream := run(handler, max_attempts=1, workers={"child": lambda task, job: effects.does("child")()}))
    assert tries == [(1, False), (2, False), (3, True)]
    assert len(keys) == 1
    assert effects == {"inner": 1, "child": 1}
    assert stream.text() == ("first try 3" if emits else "first ")


def test_readers_get_the_fallback_without_the_output_of_the_last_try(run):
    async def handler(task, job):
        async def broken():
            yield "half"
            raise ConnectionError

        try:
            await job.step("model", broken, retry=1)
        except StepError:
            await job.emit("fallback")

    assert run(handler).text() == "fallback"


def test_a_long_delay_frees_the_worker_and_keeps_the_count(hub, mailbox, effects):
    def handler(task, job):
        call = effects.does("call", failures=1)
        return job.step("call", lambda: call() or job.step_attempt, retry=Retry(backoff_s=HOUR_S, max_backoff_s=HOUR_S))

    hub.work(mailbox, handler)
    request = hub.request(mailbox, id="a")
    until(lambda: (found := hub.get_task(mailbox, "a").result(TIMEOUT_S)) and found.waits_for == "sleep")
    hub.wake(mailbox, "a").result(TIMEOUT_S)
    assert request.result(TIMEOUT_S).json() == 2


def test_nothing_waits_for_a_thread_that_has_timed_out_and_its_later_calls_have_no_effect(run, effects):
    has_timed_out, has_ended, never = threading.Event(), threading.Event(), threading.Event()

    def handler(task, job):
        def late():
            has_timed_out.wait(TIMEOUT_S)
            job.emit("late")
            with pytest.raises(CancelledError):
                job.step("late", effects.does("late"))
            has_ended.set()

        types = []
        for function in late, lambda: job.step("stuck", never.wait):
            with pytest.raises(StepError) as raised:
                job.step("slow", function, timeout_s=0.05, retry=False)
            types.append(raised.value.type)
        has_timed_out.set()
        return [types, has_ended.wait(TIMEOUT_S)]

    assert value_of(stream := run(handler)) == [["StepTimeout"] * 2, True]
    assert stream.text() == ""
    assert effects == {}
    never.set()


def test_each_try_of_a_coroutine_has_the_timeout(run):
    async def handler(task, job):
        await job.step("slow", forever, retry=FAST)

    stream = run(handler, options={"step_timeout_s": 0.01})
    errors = [(each.error.type, each.error.final) for each in stream.seen if each.kind == "step"]
    assert errors == [("StepTimeout", False), ("StepTimeout", False), ("StepTimeout", True)]


@pytest.mark.parametrize(("max_attempts", "retry", "tries"), [(1, None, 1), (2, None, 2), (9, None, 5), (1, 3, 3)])
def test_a_step_without_an_option_gets_no_more_tries_than_its_task(
    run, effects, monkeypatch, max_attempts, retry, tries
):
    monkeypatch.setattr(Step, "_retry_delay_ms", lambda *_: 0)
    run(lambda task, job: job.step("mail", effects.does("mail", failures=9), retry=retry), max_attempts=max_attempts)
    assert effects == {"mail": tries}


@pytest.mark.parametrize("retry", [FAST, False])
@pytest.mark.parametrize("place", ["handler", "function", "to_thread", "inner step", "stubborn coroutine"])
def test_no_try_follows_the_timeout_of_a_function_that_still_runs(run, effects, monkeypatch, place, retry):
    monkeypatch.setattr("agenthub._steps.time_limits.STOP_DELAY_S", 0.05)
    has_ended = threading.Event()

    def pay():
        effects["pay"] += 1
        has_ended.wait(TIMEOUT_S)

    async def stubborn():
        effects["pay"] += 1
        with contextlib.suppress(asyncio.CancelledError):
            await forever()
        await forever()

    def in_thread(task, job):
        job.step("pay", pay, timeout_s=0.3, retry=retry)

    async def on_loop(task, job):
        functions = {
            "function": pay,
            "to_thread": lambda: asyncio.to_thread(pay),
            "inner step": lambda: job.step("inner", pay),
            "stubborn coroutine": stubborn,
        }
        try:
            await job.step("pay", functions[place], timeout_s=0.3, retry=retry)
        finally:
            has_ended.set()

    error = mistake_of(run(in_thread if place == "handler" else on_loop))
    has_ended.set()
    assert "StepTimeout" in error
    assert effects == {"pay": 1}


def test_an_error_has_the_same_fields_in_every_run(run):
    class Declined(Exception):
        def __init__(self):
            super().__init__("no funds \ud83d")
            self.code, self.limits, self.socket, self.page, self._token = 51, (1, 2), object(), "x" * 9000, "private"

    def charge():
        raise Declined

    seen = []

    def handler(task, job):
        try:
            job.step("charge", charge, retry=1)
        except StepError as error:
            seen.append(
                (error.message, error.fields, error.code, isinstance(error.__cause__, Declined), error.__cause__.code)
            )
        job.sleep(0)

    value_of(run(handler))
    assert seen == [("no funds \ufffd", {"code": 51, "limits": [1, 2]}, 51, True, 51)] * 2


@pytest.mark.parametrize("later", ["", "retry"])
def test_another_reaction_to_a_recorded_error_gets_a_warning(run, effects, later):
    reactions = [later, "refund"]

    def handler(task, job):
        with contextlib.suppress(StepError):
            job.step("charge", effects.does("charge", failures=1), retry=False)
        if reaction := reactions.pop():
            job.step(reaction, int)
            job.sleep(0)

    value_of(run(handler, options={"on_change": "continue"}), "changed")


def test_a_cancellation_of_something_else_is_an_error_of_the_step(run, effects):
    async def call():
        effects["call"] += 1
        (inner := asyncio.create_task(forever())).cancel()
        await inner

    async def handler(task, job):
        with contextlib.suppress(StepError):
            await job.step("call", call, retry=1)
        await job.sleep(0)

    value_of(run(handler))
    assert effects == {"call": 1}


def test_a_call_inside_an_ended_step_is_refused(run):
    def handler(task, job):
        bound = []
        job.step("outer", lambda: bound.extend(map(job.bind, (job.step, job.publish))))
        for call, argument in zip(bound, (int, "payload"), strict=True):
            with pytest.raises(HubError, match="after the step 'outer' of task") as raised:
                call("late", argument)
            assert raised.value.code == grpc.StatusCode.FAILED_PRECONDITION

    value_of(run(handler))


def test_half_an_emoji_fails_nothing(run):
    def handler(task, job):
        text = job.step("cut", lambda: "a\ud83d")
        assert job.step("typed", lambda: [text], result=list[str]) == ["a\ufffd"]
        job.emit(text)
        job.ask(text, answer=object)
        assert text == "a\ud83d"
        return job.request(f"{task.to}-echo", text).result().text() + text

    stream = run(handler, answers=[1], workers={"echo": lambda task, job: task})
    assert value_of(stream) == "a\ufffda\ufffd"
    assert stream.text() == "a\ufffd"


def test_a_returned_upload_is_stored_as_its_bytes(run):
    def handler(task, job):
        data = job.step("file", lambda: Upload(iter([b"a", b"b"])))
        job.sleep(0)
        return data.decode()

    assert value_of(run(handler)) == "ab"


def test_the_key_of_a_step_includes_the_namespace_in_every_run(address, mailbox):
    keys = []

    def handler(task, job):
        def call():
            run = job._open_run()
            keys.append((job.step_key, idempotency_key(run.delivery, run.scope().id, "acme")))
            if len(keys) == 1:
                raise RetryLater(0.001)

        job.step("call", call)

    with Hub(address, namespace="acme") as hub:
        hub.work(mailbox, handler)
        hub.request(mailbox).result(TIMEOUT_S)
    assert keys == [(keys[0][1],) * 2] * 2
