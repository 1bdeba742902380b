import asyncio
import inspect

from prerequisites import require_modules

require_modules("openai-agents", "agents")

import agents
import pytest
from differential import with_output
from task_warnings import assert_warns
from waiting import TIMEOUT_S

from agenthub import Hub
from agenthub.frameworks.openai_agents import Runner

agents.set_tracing_disabled(True)


@pytest.fixture
def run(address, mailbox):
    """Streams one task of a function without parameters, and answers its questions in order. Returns the stream."""

    async def main(function, answers, fields):
        warns = fields.pop("warns", None)

        async def on_loop(task, job):
            return await function()

        handler = on_loop if inspect.iscoroutinefunction(function) else lambda task, job: function()
        async with Hub(address) as hub, asyncio.timeout(TIMEOUT_S):
            hub.work(mailbox, with_output(handler, "text"), **fields.pop("defaults", {}))
            stream = hub.stream(mailbox, backoff_ms=1, **fields)
            stream.questions, stream.steps, stream.cost = [], [], 0
            async for event in stream:
                if event.kind == "question":
                    stream.questions.append(event.content.json())
                    await hub.answer(mailbox, stream.id, answers.pop(0), question=event.number)
                elif event.kind == "step" and event.state == "succeeded":
                    stream.steps.append(f"{event.name} {event.key}")
                    # The cost of another step is that of the model calls inside it.
                    stream.cost += event.cost if event.name == "model" else 0
            stream.output = stream.result.text() if stream.result.outcome == "succeeded" else stream.result.error
            assert_warns(await hub.get_task(mailbox, stream.id, include_history=True), warns)
            return stream

    return lambda function, *answers, **fields: asyncio.run(main(function, list(answers), fields))


@pytest.fixture(params=["run", "run_streamed", "run_sync"])
def handler_of(request):
    """Returns a handler that runs an agent with one of the runner's methods."""

    def handler_of(agent, **options):
        async def awaiting():
            return (await Runner.run(agent, "Hello", **options)).final_output

        async def streaming():
            result = Runner.run_streamed(agent, "Hello", **options)
            async for _ in result.stream_events():
                pass
            return result.final_output

        def blocking():
            return Runner.run_sync(agent, "Hello", **options).final_output

        return {"run": awaiting, "run_streamed": streaming, "run_sync": blocking}[request.param]

    return handler_of
