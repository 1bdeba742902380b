"""The steps of a model: their text, their cost, and the agents that share a handler."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from pydantic import BaseModel
from pydantic_ai import Agent, ModelResponse, PromptedOutput, RequestUsage, TextPart
from pydantic_ai.messages import PartDeltaEvent
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.function import DeltaThinkingPart, FunctionModel
from pydantic_ai.models.test import TestModel
from pydantic_ai.models.wrapper import WrapperModel
from scripted import Script, answering, call, durable

from agenthub._workers.output import Output
from agenthub.frameworks.pydantic_ai import AgentHubDurability


class Price(BaseModel):
    euros: int


def echo(text: str):
    return text


def whole(messages, info):
    return ModelResponse([TextPart("whole")], usage=RequestUsage(input_tokens=30, output_tokens=4))


class OnlyRequest(WrapperModel):
    async def request(self, messages, *_):
        return whole(messages, None)


def test_outside_a_handler_the_agent_neither_streams_nor_needs_a_name():
    agent = durable(FunctionModel(whole, stream_function=Script(["streamed"]).play))
    assert agent.run_sync("Hello").output == "whole"


def test_text_is_emitted_while_the_model_runs_and_reasoning_is_not(run):
    has_started, has_read = asyncio.Event(), asyncio.Event()

    async def start():
        has_started.set()

    async def read(hub, stream):
        await has_started.wait()
        async for event in hub.events(stream.mailbox, stream.id):
            if event.kind == "output":
                has_read.set()

    model = Script([start, DeltaThinkingPart(content="Hmm"), "Good", has_read.wait, " day"])
    ended = run(answering(durable(model)), during=read)
    assert (ended.output, ended.chunks, ended.labels()) == ("Good day", ["Good", " day"], ["model"])


def test_a_later_run_repeats_the_text_but_not_the_calls_or_their_cost(run):
    model, usages = Script(["One. ", call("echo", "a", text="hi")], ["Two."]), []
    agent = durable(model, tools=[echo])

    async def handler(task, job):
        usages.append((await agent.run("Hello")).usage)
        if job.attempt == 1:
            raise ConnectionError("the worker crashes")

    ended = run(handler)
    assert ended.text == "One. Two."
    assert ended.labels() == ["model", "tool:echo a", "model"]
    assert len(model.requests) == 2
    assert [usage.total_tokens for usage in usages] == [ended.cost] * 2
    assert sum(step.cost or 0 for step in ended.steps) == ended.cost > 0


def test_a_step_without_text_is_one_write_which_has_its_cost(run, monkeypatch):
    writes, send = [], Output._send

    def counted_send(output):
        is_new = bool(output._pending) and not output._pending[0].item
        send(output)
        if not is_new:
            return
        write = output._pending[0].write
        writes.append(([step.name for step in write.steps], len(write.chunks), write.HasField("cost")))

    monkeypatch.setattr(Output, "_send", counted_send)
    run(answering(durable(Script([call("echo", "a", text="hi")], ["Done."]), tools=[echo])))
    assert writes == [(["model"], 0, True), (["tool:echo"], 0, False), ([], 1, False), (["model"], 0, True)]


@pytest.mark.parametrize(
    "model",
    [
        FunctionModel(whole),
        OnlyRequest(Script(["bypassed"])),
        FallbackModel(FunctionModel(whole, stream_function=Script(["unjudged"]).play)),
    ],
)
def test_a_model_that_does_not_stream_emits_its_whole_text(run, model):
    ended = run(answering(durable(model)))
    assert (ended.output, ended.chunks, ended.cost) == ("whole", ["whole"], 34)


def test_concurrent_tasks_each_use_the_model_that_their_run_was_given(run):
    agent, both = durable(Script(["Default."]), tools=[echo]), threading.Barrier(2)

    def task_with(text):
        model = Script([lambda: asyncio.to_thread(both.wait, 30), call("echo", "a", text="hi")], [text])
        return run(answering(agent, model=model, crash=True))

    with ThreadPoolExecutor() as pool:
        ended = list(pool.map(task_with, ["One.", "Two."]))
    assert [(each.output, each.text) for each in ended] == [("One.", "One."), ("Two.", "Two.")]
    assert ended[0].labels() == ["model", "tool:echo a", "model", "after"]


def test_an_overridden_model_is_recorded(run):
    agent = durable("openai-chat:never-built", tools=[echo], defer_model_check=True)

    async def handler(task, job):
        with agent.override(model=TestModel(custom_output_text="Tested.")):
            return (await agent.run("Hello")).output

    ended = run(handler)
    assert ended.text == "Tested."
    assert [step.name for step in ended.steps] == ["model", "tool:echo", "model"]


def test_a_model_with_a_name_is_built_once_for_a_run(run, monkeypatch):
    built, build = [], TestModel.__init__
    monkeypatch.setattr(TestModel, "__init__", lambda model: built.append(build(model)))
    ended = run(answering(durable("test", tools=[echo], defer_model_check=True)))
    assert len(ended.labels()) == 3
    assert len(built) == 1


def test_without_streaming_nothing_is_emitted(run):
    ended = run(answering(Agent(FunctionModel(whole), capabilities=[AgentHubDurability(output="none")])), output=None)
    assert (ended.output, ended.chunks, ended.cost) == ("whole", [], 34)


def test_run_stream_gets_the_same_response_in_a_later_run(run):
    model, texts = Script(["Good", " day"]), []
    agent = durable(model)

    async def handler(task, job):
        async with agent.run_stream("Hello") as response:
            texts.append("".join([text async for text in response.stream_text(delta=True)]))
        if job.attempt == 1:
            raise ConnectionError("the worker crashes")

    ended = run(handler)
    assert texts == ["Good day"] * 2
    assert ended.text == "Good day"
    assert ended.chunks[:2] == ["Good", " day"]
    assert len(model.requests) == 1
    assert ended.cost > 0


def test_an_event_stream_handler_gets_each_event_once(run):
    events = []

    async def on_events(ctx, stream):
        events.extend([event async for event in stream])

    model = Script([call("echo", "a", text="hi")], ["Good", " day"])
    agent = Agent(model, tools=[echo], capabilities=[AgentHubDurability(event_stream_handler=on_events)])
    assert run(answering(agent, crash=True)).text == "Good day"
    assert [event.delta.content_delta for event in events if isinstance(event, PartDeltaEvent)] == [" day"]
    assert [event.event_kind for event in events].count("function_tool_result") == 1


@pytest.mark.parametrize(
    ("model", "output_type"),
    [
        (Script([call("final_result", "a", euros=40)]), Price),
        (Script(['{"euros"', ": 40}"]), PromptedOutput(Price)),
        (FunctionModel(lambda *_: ModelResponse([TextPart('{"euros": 40}')])), PromptedOutput(Price)),
    ],
)
def test_a_structured_output_is_returned_and_not_emitted(run, model, output_type):
    ended = run(answering(durable(model, output_type=output_type), crash=True))
    assert Price.model_validate_json(ended.output) == Price(euros=40)
    assert ended.chunks == []


def test_a_handler_in_a_thread_uses_run_sync(run):
    agent = durable(Script([call("echo", "a", text="hi")], ["Done."]))
    agent.tool_plain(requires_approval=True)(echo)
    ended = run(lambda task, job: agent.run_sync("Hello").output, answers=[True])
    assert (ended.output, ended.text, ended.labels()) == ("Done.", "Done.", ["model", "tool:echo a", "model"])


def test_consecutive_runs_of_an_agent_have_their_own_steps(run):
    agent = durable(Script([call("echo", "a", text="hi")], ["Done."]), tools=[echo])

    async def handler(task, job):
        return (await agent.run("One")).output + (await agent.run("Two")).output

    ended = run(handler)
    assert ended.output == ended.text == "Done.Done."
    assert ended.labels() == ["model", "tool:echo a", "model", "model #2/1", "tool:echo #2/a", "model #2/2"]


def test_concurrent_agents_with_names_keep_their_results_in_any_order(run):
    models = {name: Script([call("echo", "call_0", text=name)], [name]) for name in ("left", "right")}
    agents = [durable(model, name=name, tools=[echo]) for name, model in models.items()]

    async def handler(task, job):
        results = await asyncio.gather(*(each.run("Hello") for each in agents[:: 1 if job.attempt == 1 else -1]))
        if job.attempt == 1:
            raise ConnectionError("the worker crashes")
        return " ".join(f"{each.all_messages()[2].parts[0].content}={each.output}" for each in results)

    ended = run(handler)
    assert ended.output == "right=right left=left"
    assert set(ended.labels()) == {"model:left", "model:right", "tool:echo left/call_0", "tool:echo right/call_0"}
    assert [len(model.requests) for model in models.values()] == [2, 2]


def test_concurrent_runs_of_one_agent_are_numbered_unless_each_is_in_a_step(run):
    agent = durable(Script(["Done."]))

    async def answer():
        return (await agent.run("Hello")).output

    async def bare(task, job):
        return await asyncio.gather(answer(), answer())

    async def in_steps(task, job):
        return "".join(await asyncio.gather(job.step("run", answer, key="a"), job.step("run", answer, key="b")))

    assert sorted(run(bare).labels()) == ["model", "model #2/1"]
    ended = run(in_steps)
    assert (ended.output, sorted(ended.labels())) == ("Done.Done.", ["  model", "  model", "run a", "run b"])


def test_a_cancellation_stops_the_model(run):
    has_started, has_stopped = asyncio.Event(), asyncio.Event()

    async def hang():
        has_started.set()
        try:
            await asyncio.Event().wait()
        finally:
            has_stopped.set()

    async def cancel(hub, stream):
        await has_started.wait()
        await hub.cancel(stream.mailbox, stream.id)
        await has_stopped.wait()

    ended = run(answering(durable(Script(["Good", hang]))), during=cancel)
    assert (ended.result.outcome, ended.steps) == ("cancelled", [])
