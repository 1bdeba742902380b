"""The `timeout` of an agent run, in a handler that is replayed after the deadline."""

import asyncio
import contextlib
import time
from datetime import UTC, datetime

import pytest
from pydantic_ai import ModelHTTPError, Tool
from pydantic_ai.capabilities import Hooks, RetryOnModelErrors
from pydantic_ai.exceptions import RunTimedOut
from scripted import Script, call, durable, failing

from agenthub import App, current_job
from agenthub.frameworks.pydantic_ai._deadline import TimedRun

# No test lasts as long, so a timeout fires only when `Shop` lets it.
TIMEOUT_S = 600
PAYMENT = [call("pay", "a")]


class Shop:
    """Its handler runs an agent, and pays by itself after a timeout. Only the first `slow` call takes long."""

    def __init__(self, harness, log, monkeypatch):
        self._harness, self._log = harness, log
        self.paid, self.outcomes, self._timers = [], [], []
        self.runs, self.pauses, self.histories = 0, True, set()
        self._is_slow, self._offset_s, now = True, 0, time.time
        monkeypatch.setattr(time, "time", lambda: now() + self._offset_s)
        # Pydantic AI reads the system's clock only if the adapter gives it none.
        monkeypatch.setattr("pydantic_ai._utils.now_utc", lambda: datetime.fromtimestamp(time.time(), UTC))
        call_later = asyncio.BaseEventLoop.call_later

        def note_timer(loop, delay, callback, *arguments, **options):
            if getattr(callback, "__name__", "") == "expire":
                self._timers.append(callback)
            return call_later(loop, delay, callback, *arguments, **options)

        monkeypatch.setattr(asyncio.BaseEventLoop, "call_later", note_timer)

    def time_out_in(self, seconds):
        """Fires the timers of the agent runs that have begun."""
        for expire in self._timers.copy():
            asyncio.get_running_loop().call_later(seconds, expire)

    def pass_an_hour(self):
        self._offset_s += 3600

    async def pay(self):
        self.paid.append("agent")

    async def slow(self):
        is_slow, self._is_slow = self._is_slow, False
        if is_slow:
            self.time_out_in(0.1)
            await asyncio.Event().wait()

    def agent(self, *turns, hooks=(), tools=()):
        return durable(Script(*turns), *hooks, tools=[self.pay, self.slow, *tools])

    def run(self, agent, then="sleep", timeout=TIMEOUT_S, **options):
        async def handler(task, job):
            if self.runs and self.pauses:
                self.pass_an_hour()
            self.runs += 1
            try:
                outcome = (await agent.run("Pay.", timeout=timeout)).output
            except RunTimedOut as error:
                outcome = "timeout"
                self.histories.add(tuple(part.part_kind for each in error.all_messages() for part in each.parts))
                await job.step("fallback", lambda: self.paid.append("fallback"))
            except ModelHTTPError:
                outcome = "refused"
            self.outcomes.append(outcome)
            await job.step("note", lambda: None)
            if then == "sleep":
                await job.sleep(0.001)
            elif job.attempt == 1:
                raise ConnectionError("the worker crashes")
            return await job.step("report", lambda: outcome)

        app = App()
        app.handler("type:a", on_change="hold")(handler)
        run = self._harness.run(app, "type:a", backoff_s=0.001, **options)
        assert "replay warning" not in self._log.text
        assert len(self.outcomes) > 1
        assert set(self.outcomes) == {run.result.text()}
        return run


@pytest.fixture
def shop(harness, caplog, monkeypatch):
    return Shop(harness, caplog, monkeypatch)


@pytest.mark.parametrize("then", ["sleep", "error"])
def test_a_run_that_has_ended_in_time_replays_after_its_deadline(shop, then):
    assert shop.run(shop.agent(PAYMENT, ["Done."]), then).result.text() == "Done."
    assert shop.paid == ["agent"]


def test_an_agent_in_a_hook_replays_after_the_deadline_that_it_inherits(shop):
    async def screen(ctx):
        await durable(Script(["Harmless."]), name="screen").run("Screen.")

    agent = shop.agent(PAYMENT, ["Done."], hooks=[Hooks(before_run=screen)])
    assert shop.run(agent).result.text() == "Done."


@pytest.mark.parametrize("then", ["sleep", "error"])
@pytest.mark.parametrize("place", ["model", "tool", "parallel tool", "inner agent", "hook", "first hook", "last hook"])
def test_a_timeout_replays_as_one_without_taking_its_time(shop, place, then):
    async def before_second_request(ctx, request):
        if ctx.run_step == 2:
            await shop.slow()
        return request

    async def before_run(ctx):
        await shop.slow()

    async def after_run(ctx, *, result):
        await shop.slow()
        return result

    async def delegate():
        await durable(Script([shop.slow, "Helped."]), name="inner").run("Help.")

    agents = {
        "model": shop.agent(PAYMENT, [shop.slow, "Done."]),
        "tool": shop.agent(PAYMENT, [call("slow", "b")], ["Done."]),
        "parallel tool": shop.agent([call("slow", "b"), *PAYMENT], ["Done."]),
        "inner agent": shop.agent(PAYMENT, [call("delegate", "b")], ["Done."], tools=[delegate]),
        "hook": shop.agent(PAYMENT, ["Done."], hooks=[Hooks(before_model_request=before_second_request)]),
        "first hook": shop.agent(PAYMENT, ["Done."], hooks=[Hooks(before_run=before_run)]),
        "last hook": shop.agent(PAYMENT, ["Done."], hooks=[Hooks(after_run=after_run)]),
    }
    assert shop.run(agents[place], then).result.text() == "timeout"
    assert len(shop.histories) == 1 or "hook" in place
    assert shop.paid == ["agent"] * (place != "first hook") + ["fallback"]


@pytest.mark.parametrize("seconds", [0.05, 0.1, 0.15, 0.2, 0.3])
def test_a_timeout_amid_quick_steps_replays_as_one(shop, seconds):
    async def look():
        await asyncio.sleep(0.003)

    async def start():
        shop.time_out_in(seconds)

    turns = [[call("start", "a")], *[[call("look", "a"), call("look", "b")]] * 45, [shop.slow, "Done."]]
    assert shop.run(shop.agent(*turns, tools=[start, look])).result.text() == "timeout"


def test_an_approval_after_the_deadline_starts_no_tool(shop):
    agent = durable(Script(PAYMENT, ["Done."]), tools=[Tool(shop.pay, requires_approval=True)])
    shop.run(agent, answers=[True])
    assert shop.paid == ["fallback"]


@pytest.mark.parametrize("then", ["sleep", "error"])
@pytest.mark.parametrize("tools", [1, 2])
@pytest.mark.parametrize("asks", [False, True])
def test_a_wait_of_a_tool_that_ends_after_the_deadline_replays_as_a_timeout(shop, asks, tools, then):
    async def wait_and_pay():
        await (current_job().ask("Pay?", answer=object) if asks else current_job().sleep(900))
        await shop.pay()

    agent = shop.agent([call("wait_and_pay", str(each)) for each in range(tools)], ["Done."], tools=[wait_and_pay])
    assert shop.run(agent, then, answers=["yes"] * tools * asks).result.text() == "timeout"
    assert shop.paid == ["fallback"]


@pytest.mark.parametrize("asks", [False, True])
def test_an_unfinished_run_starts_nothing_after_its_deadline(shop, asks):
    agent = durable(Script(PAYMENT, ["Done."]), tools=[Tool(shop.pay, requires_approval=asks)])
    assert not shop.run(agent, crash_after=2).questions
    assert shop.paid == ["fallback"]


def test_an_unfinished_run_gets_only_the_rest_of_its_time(shop):
    async def fail_late():
        if not shop.paid:
            shop.paid.append("tried")
            shop.pass_an_hour()
            raise ConnectionError("the service is away")

    shop.pauses = False
    shop.run(shop.agent([fail_late, lambda: asyncio.Event().wait(), "Done."]), timeout=3600 + 3)
    assert shop.paid == ["tried", "fallback"]


def test_a_retry_for_which_the_time_was_too_short_is_not_made_in_a_replay(shop):
    async def dawdle():
        shop.pass_an_hour()

    busy = failing(ModelHTTPError(429, "model", headers={"retry-after": "50"}))
    agent = shop.agent([dawdle, busy, "Done."], hooks=[RetryOnModelErrors(max_delay=3600)])
    assert shop.run(agent, timeout=3600 + 30).result.text() == "refused"


def test_a_timeout_without_a_record_replays_as_one(shop, monkeypatch):
    """Such a journal has only the cancellation of the step."""
    until_deadline = TimedRun.until_deadline
    monkeypatch.setattr(
        TimedRun, "until_deadline", lambda *all: until_deadline(*all) if shop.outcomes else contextlib.nullcontext()
    )
    shop.run(shop.agent(PAYMENT, [shop.slow, "Done."]), timeout=2)
    assert shop.paid == ["agent", "fallback"]
