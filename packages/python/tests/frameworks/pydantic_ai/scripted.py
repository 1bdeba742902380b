"""A model that follows a script, and a way to run a handler as a task and see all that it has left."""

import asyncio
import json
import uuid
from dataclasses import dataclass

from differential import with_output
from pydantic_ai import Agent, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import DeltaToolCall, FunctionModel
from task_warnings import assert_warns

from agenthub import Hub
from agenthub.frameworks.pydantic_ai import AgentHubDurability


def call(tool, id, **arguments):
    return DeltaToolCall(tool, json.dumps(arguments), tool_call_id=id)


class Script(FunctionModel):
    """Each turn lists the parts of a response: text, deltas, or an async function that is awaited at that point."""

    def __init__(self, *turns, settings=None):
        super().__init__(self.respond, stream_function=self.play, settings=settings)
        self.turns = turns
        self.requests = []

    async def play(self, messages, info):
        self.requests.append(messages)
        for index, part in enumerate(self.turns[sum(isinstance(each, ModelResponse) for each in messages)]):
            if callable(part):
                await part()
            else:
                yield part if isinstance(part, str) else {index: part}

    async def respond(self, messages, info):
        def part_of(delta):
            if isinstance(delta, str):
                return TextPart(delta)
            [called] = delta.values()
            return ToolCallPart(called.name, called.json_args, called.tool_call_id)

        return ModelResponse([part_of(delta) async for delta in self.play(messages, info)])

    def last_tool_results(self):
        return [part.content for part in self.requests[-1][-1].parts]


def failing(error, times=1):
    """An async function that raises the error in its first calls."""
    errors = [error] * times

    async def fail():
        if errors:
            raise errors.pop()

    return fail


def durable(model, *capabilities, **options):
    return Agent(model, capabilities=[*capabilities, AgentHubDurability()], **options)


def answering(agent, *, crash=False, **options):
    """A handler that returns the agent's output. With `crash`, its first attempt fails after the agent has ended."""

    async def handler(task, job):
        output = (await agent.run("Hello", **options)).output
        if crash:
            await job.step("after", lambda: None)
            if job.attempt == 1:
                raise ConnectionError("the worker crashes")
        return output

    return handler


@dataclass
class Ended:
    result: object
    chunks: list
    text: str
    questions: list
    steps: list
    cost: int

    @property
    def output(self):
        assert self.result.outcome == "succeeded", self.result.error
        return self.result.text()

    def labels(self, state="succeeded"):
        """The name and the key of each step, indented by its depth."""
        steps = [step for step in self.steps if step.kind == "step" and step.state == state]
        return [f"{'  ' * step.depth}{step.name} {step.key}".rstrip() for step in steps]


def run_task(address, handler, *, answers=(), during=None, defaults=None, warns="", output="text", **fields):
    """`during(hub, stream)` runs beside the task. `warns` is a part of the only replay warning."""

    async def run():
        mailbox, replies, chunks, questions = f"type:{uuid.uuid4().hex}", iter(answers), [], []
        async with Hub(address) as hub, asyncio.TaskGroup() as group:
            hub.work(mailbox, with_output(handler, output), **(defaults or {}))
            stream = hub.stream(mailbox, backoff_s=0.001, **fields)
            if during:
                group.create_task(during(hub, stream))
            async for event in stream:
                if event.kind == "output":
                    chunks.append(event.content.text())
                if event.kind == "question" and answers and not event.repeated:
                    questions.append(event.content.json())
                    await hub.answer(mailbox, stream.id, next(replies), question=event.number)
            steps = await hub.steps(mailbox, stream.id)
            cost = (await hub.task_tree(mailbox, stream.id)).tasks[0].total_cost
            assert_warns(await hub.get_task(mailbox, stream.id, include_history=True), warns)
            return Ended(stream.result, chunks, stream.text(), questions, steps, cost)

    return asyncio.run(asyncio.wait_for(run(), 60))
