"""Pydantic AI's own suite for durable engines, against a real broker. It lacks the cases of Pydantic AI Harness."""

import asyncio
import uuid
from dataclasses import dataclass, field

import pytest
from pydantic_ai.durable_exec.conformance import DurableEngineSuite, EngineRun

from agenthub import Hub
from agenthub.frameworks._shared.steps import FrameworkStep
from agenthub.frameworks.pydantic_ai import AgentHubDurability

# The steps of each case besides those of the model. Unfinished tasks depend on these names.
ECHO = ["tool:echo"]
STEPS = {
    "HandleDeferredToolCalls": ["deferred-calls", *ECHO],
    "IncludeToolReturnSchemas": ECHO,
    "Instrumentation": ECHO,
    "MCP": ["list-tools:extra", "tool:extra_tool"],
    "ModelFallback": ECHO,
    "PrefixTools": ECHO,
    "SetToolMetadata": ECHO,
    "Toolset": ECHO,
}


class Crash(BaseException):
    """Ends an attempt without an outcome for the current step, as the death of a worker does."""


@dataclass
class Task:
    """A task whose handler runs the agent. Each attempt reports its outcome, and fails when the test needs another."""

    agent: object
    prompt: str
    crash_after: int | None
    finished_steps: int = 0
    id: str = field(default_factory=lambda: uuid.uuid4().hex)
    outcomes: asyncio.Queue = field(default_factory=asyncio.Queue)
    retries: asyncio.Queue = field(default_factory=asyncio.Queue)


class Engine:
    name = "AgentHub"

    def __init__(self, hub, mailbox, monkeypatch):
        self.hub, self.mailbox, self.tasks = hub, mailbox, {}
        hub.work(mailbox, self.handle, concurrency=4)
        call = FrameworkStep.call

        async def step_or_crash(step):
            job = step.job
            task = self.tasks[job.task.id]
            if job.attempt == 1 and task.finished_steps == task.crash_after:
                raise Crash
            result = await call(step)
            task.finished_steps += 1
            return result

        monkeypatch.setattr(FrameworkStep, "call", step_or_crash)

    def durability(self):
        return AgentHubDurability()

    async def run(self, agent, prompt, crash_after=None):
        task = Task(agent, prompt, crash_after)
        self.tasks[task.id] = task
        await self.hub.publish(self.mailbox, id=task.id, backoff_s=0.001)
        return await self.next_run(task)

    async def recover(self, run, *, after=None):
        """A journal can't be cut. So a partial record is that of a new task, which crashes after so many steps."""
        task = self.tasks[run.id]
        if after is not None:
            crashed = await self.run(task.agent, task.prompt, crash_after=after)
            assert isinstance(crashed.output, Crash | BaseExceptionGroup)
            assert crashed.units == run.units[:after]
            task = self.tasks[crashed.id]
        task.retries.put_nowait(True)
        return await self.next_run(task)

    async def handle(self, delivered, job):
        task = self.tasks[delivered.id]
        try:
            task.outcomes.put_nowait((await task.agent.run(task.prompt)).output)
        except (Exception, Crash, BaseExceptionGroup) as error:  # noqa: BLE001 - the suite judges the error.
            task.outcomes.put_nowait(error)
        if await task.retries.get():
            raise ConnectionError("the worker crashes")

    async def next_run(self, task):
        output = await asyncio.wait_for(task.outcomes.get(), 30)
        steps = await self.hub.steps(self.mailbox, task.id)

        def names(state):
            return [step.name.removesuffix(f":{task.agent.name}") for step in steps if step.state == state]

        return EngineRun(task.id, output, units=names("succeeded"), failed=names("failed"))


class TestAgentHub(DurableEngineSuite):
    @pytest.fixture
    def anyio_backend(self):
        return "asyncio"

    @pytest.fixture
    async def engine(self, address, mailbox, monkeypatch):
        monkeypatch.setenv("PYDANTIC_AI_REQUIRE_CONFORMANCE_EXTRAS", "1")
        async with Hub(address) as hub:
            engine = Engine(hub, mailbox, monkeypatch)
            yield engine
            for task in engine.tasks.values():
                task.retries.put_nowait(False)

    def expected_units(self, name):
        return STEPS.get(name)

    def model_request_unit(self, name):
        return "model"
