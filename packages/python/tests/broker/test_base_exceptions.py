"""No exception of the program's code ends its worker."""

import asyncio
import signal

import pytest
from waiting import TIMEOUT_S, round_trip

from agenthub import TaskFailedError


class Interrupt(BaseException):
    """As the timeouts of some libraries."""


ERRORS = (
    SystemExit,
    KeyboardInterrupt,
    GeneratorExit,
    asyncio.CancelledError,
    Interrupt,
    lambda: BaseExceptionGroup("several", [SystemExit(), ValueError()]),
)


def handlers_raising(create):
    def fail(*_):
        raise create()

    async def fail_async(*_):
        await asyncio.sleep(0)
        fail()

    def in_step(function, *, has_own_task=False, **options):
        async def handler(task, job):
            step = job.step("fail", function, **options)
            await (asyncio.gather(step) if has_own_task else step)

        return handler

    return {
        "plain": (fail, {}),
        "async": (fail_async, {}),
        "typed": (fail_async, {"input": str}),
        "plain step": (lambda task, job: job.step("fail", fail, timeout_s=TIMEOUT_S), {}),
        "async step": (in_step(fail_async), {}),
        "step in a thread": (in_step(fail), {}),
        "step with a timeout": (in_step(fail_async, timeout_s=TIMEOUT_S), {}),
        "gathered step": (in_step(fail_async, has_own_task=True), {}),
    }


@pytest.mark.parametrize("place", handlers_raising(None))
def test_an_exception_of_any_class_fails_only_its_task(hub, mailbox, place):
    async def main():
        for create in ERRORS:
            handler, options = handlers_raising(create)[place]
            hub.work(mailbox, handler, **options)
            with pytest.raises(TaskFailedError):
                await hub.request(mailbox, "text", max_attempts=1)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))


def test_an_async_callback_that_exits_does_not_end_the_loop(hub, mailbox):
    async def leave(_):
        raise SystemExit

    def handler(task, job):
        job.progress(50)
        return job.ask("Proceed?", answer=object) if task.text() == "ask" else "done"

    async def main():
        hub.work(mailbox, handler)
        assert (await hub.request(mailbox, "tell", on_progress=leave)).text() == "done"
        with pytest.raises(SystemExit):
            await hub.request(mailbox, "ask", on_question=leave)
        return "alive"

    assert asyncio.run(asyncio.wait_for(main(), TIMEOUT_S)) == "alive"


@pytest.mark.parametrize("create", ERRORS)
def test_a_done_callback_does_not_end_the_session(hub, mailbox, create):
    def fail(_):
        raise create()

    # The lock keeps the future pending, so that the thread of the session makes the call.
    with hub._session.lock:
        hub.publish(mailbox).add_done_callback(fail)
    round_trip(hub)
    round_trip(hub)
    assert hub._session.thread.is_alive()


def test_ctrl_c_in_a_handler_stops_a_loop_without_a_signal_handler(hub, mailbox):
    async def handler(task, job):
        signal.raise_signal(signal.SIGINT)

    async def work():
        hub.work(mailbox, handler)
        hub.publish(mailbox, max_attempts=1)

    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    loop = asyncio.new_event_loop()
    try:
        working = loop.create_task(work())
        loop.call_later(TIMEOUT_S, loop.stop)
        with pytest.raises(KeyboardInterrupt):
            loop.run_forever()
        working.result()
        # Lets the worker settle the task.
        loop.run_until_complete(asyncio.sleep(0))
    finally:
        signal.signal(signal.SIGINT, previous)
        loop.close()
