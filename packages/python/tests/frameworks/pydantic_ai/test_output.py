"""The option `output`."""

import asyncio
from dataclasses import replace

import conversation
import pytest
from conversation import look, said
from differential import World
from mock_provider import Call, Reply, turns
from programs import agent_of, model_of
from pydantic_ai import (
    Agent,
    CallDeferred,
    DeferredToolRequests,
    ExternalToolset,
    FunctionToolResultEvent,
    ModelRequest,
    ModelResponse,
    ModelRetry,
    NativeToolCallPart,
    NativeToolReturnPart,
    PartDeltaEvent,
    PartStartEvent,
    TextPart,
    Tool,
    ToolDefinition,
    ToolReturn,
)
from pydantic_ai.capabilities import Hooks, ProcessEventStream, WrapperCapability
from pydantic_ai.messages import BinaryImage, FilePart
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.ui.vercel_ai import VercelAIAdapter
from pydantic_ai.ui.vercel_ai.request_types import SubmitMessage, TextUIPart, UIMessage
from pydantic_ai.ui.vercel_ai.response_types import DataChunk
from reading import FAILED, STEP, parts_of
from scripted import Script, answering, call, durable

from agenthub import current_job
from agenthub.chat._output import emit_part, fields_of
from agenthub.frameworks import run_output
from agenthub.frameworks.pydantic_ai import AgentHubDurability


def broken():
    raise ModelRetry("out of order")


def asking(*capabilities, **options):
    async def program(world):
        return (await agent_of(world, *capabilities, **options).run("Hello")).output

    return program


def ui_stream(agent):
    message = UIMessage(id="1", role="user", parts=[TextUIPart(text="Hello")])
    return VercelAIAdapter(agent, SubmitMessage(id="chat", messages=[message]), sdk_version=6).run_stream()


@pytest.mark.short
def test_the_parts_survive_crashes_and_approvals(reader):
    tools = [look, broken, conversation.export, Tool(conversation.pay, requires_approval=True)]
    parts = reader.check(asking(tools=tools), conversation.MODEL, answer=conversation.answer)
    assert parts == conversation.expected()


def chart():
    return ToolReturn("drawn", metadata=DataChunk(type="data-chart", data=[1, 2]))


def salary():
    return "secret"


async def censor(ctx, stream):
    async for event in stream:
        match event:
            case PartStartEvent(part=TextPart(content=text)):
                yield replace(event, part=replace(event.part, content=text.replace("secret", "***")))
            case PartDeltaEvent() if "secret" in getattr(event.delta, "content_delta", ""):
                yield replace(event, delta=replace(event.delta, content_delta=" ***"))
            case FunctionToolResultEvent() if event.part.content == "secret":
                yield replace(event, part=replace(event.part, content="***"))
            case _:
                yield event


SALARY = turns(Call("salary"), "Done.")
CASES = {
    "calls": (
        turns(
            Reply("So.", [Call("look", {"item": 1}), Call("chart"), Call("broken")], "Hm."),
            Reply("Cut", finish="length"),
        ),
        {"tools": [look, chart, broken]},
    ),
    "a redacted tool": (SALARY, {"tools": [Tool(salary, ui_visibility="redacted")]}),
    "a private tool": (SALARY, {"tools": [Tool(salary, ui_visibility="private")]}),
    "a hook": (SALARY, {"tools": [salary]}, Hooks(after_tool_execute=lambda ctx, **_: "***")),
    "a processor": (turns(Call("salary"), "It is secret now."), {"tools": [salary]}, ProcessEventStream(censor)),
    "a stream hook": (turns("It is secret now."), {}, Hooks(run_event_stream=lambda ctx, stream: censor(ctx, stream))),
}


@pytest.mark.filterwarnings("ignore:A tool's `ui_visibility`")
@pytest.mark.parametrize("case", CASES)
def test_the_parts_are_those_of_pydantic_ai(reader, provider, case):
    model, options, *capabilities = CASES[case]

    async def without_adapter():
        agent = agent_of(World(provider, None, durable=False), *capabilities, **options)
        return [("", fields_of(chunk)) async for chunk in ui_stream(agent)]

    provider.reset(model)
    program = asking(*capabilities, **options)
    original = parts_of(asyncio.run(without_adapter()))
    masked = [(*each[:2], FAILED) if "'error'" in str(each[2:]) else each for each in original]
    assert reader.check(program, model) == masked
    assert "secret" not in reader.run(program, model).stored + reader.run(program, model, output="text").stored


def test_a_handler_emits_the_chunks_of_pydantic_ai_itself(reader):
    async def program(world):
        with run_output("none"):
            async for chunk in ui_stream(agent_of(world, tools=[conversation.export])):
                await emit_part(current_job(), chunk)

    parts = reader.run(program, turns(Call("export"), "Done."), crash_after=2).parts
    assert parts == [STEP, ("export", {}, conversation.LARGE), *said("Done.")]


def test_a_private_tool_shows_its_approval_but_not_its_result(reader):
    tool = Tool(salary, requires_approval=True, ui_visibility="private")
    assert reader.run(asking(tools=[tool]), SALARY).parts == [
        STEP,
        ("salary", {}, "asked", "[REDACTED]"),
        *said("Done."),
    ]


@pytest.mark.parametrize("capabilities", [[], [ProcessEventStream(censor)]])
def test_a_handler_that_streams_has_the_same_parts(reader, capabilities):
    async def program(world):
        async with agent_of(world, *capabilities, tools=[look]).run_stream("Hello") as result:
            await result.get_output()

    parts = reader.run(program, turns(Call("look", {"item": "a"}), "Done."), crash_after=2).parts
    assert parts == [STEP, ("look", {"item": "a"}, {"item": "a", "left": 2}), *said("Done.")]


def test_a_wrapped_capability_has_the_parts_too(reader):
    def program(world):
        Agent(model_of(world), tools=[salary], capabilities=[WrapperCapability(AgentHubDurability())]).run_sync("Hello")

    assert reader.run(program, SALARY).parts == [STEP, ("salary", {}, "secret"), *said("Done.")]


def test_deferred_calls_are_for_the_browser(reader):
    def locate():
        raise CallDeferred

    options = {
        "tools": [look, locate],
        "toolsets": [ExternalToolset([ToolDefinition(name="confirm")])],
        "output_type": [str, DeferredToolRequests],
    }
    parts = reader.check(asking(**options), turns([Call("look", {"item": "a"}), Call("locate"), Call("confirm")]))
    assert parts[2:] == [("locate", {}, "in browser"), ("confirm", {}, "in browser"), ("finish", "tool-calls")]


def test_a_whole_response_has_the_tools_and_files_of_the_provider(reader):
    def respond(messages, info):
        search = NativeToolCallPart("search", {"q": "a"}, "1"), NativeToolReturnPart("search", ["b"], "1")
        image = FilePart(BinaryImage(b"png", media_type="image/png"))
        return ModelResponse([TextPart("I search."), *search, image, TextPart("Found.")])

    assert reader.check(asking(model=FunctionModel(respond)), turns("")) == [
        STEP,
        ("text", "I search."),
        ("search", {"q": "a"}, ["b"]),
        ("file", "data:image/png;base64,cG5n"),
        *said("Found.")[1:],
    ]


def test_a_structured_output_stays_hidden(reader):
    model = turns(Reply(calls=[Call("final_result", {"response": True})], reasoning="secret"))
    assert reader.run(asking(output_type=bool), model).parts == [STEP, ("finish", "tool-calls")]


@pytest.mark.short
@pytest.mark.parametrize(
    ("output", "parts"), [(None, []), ("none", []), ("text", [("text", "Hi")]), ("parts", said("Hi"))]
)
def test_only_the_option_makes_an_agent_emit(reader, output, parts):
    async def program(world):
        await Agent(model_of(world), capabilities=[AgentHubDurability(output=output)]).run("Hello")

    assert reader.run(program, turns("Hi"), output=None).parts == parts


def test_one_run_of_a_shared_agent_is_hidden_and_so_is_an_agent_in_a_tool(reader):
    async def program(world):
        agent = agent_of(world)

        @agent.tool_plain
        async def delegate():
            return len((await agent_of(world).run("secret")).output)

        with run_output("none"):
            await agent.run("secret")
        with run_output("parts"):
            await agent.run("Hello")

    def model(request):
        return "secret" if request.prompt == "secret" else turns(Call("delegate"), "Hi")(request)

    world = reader.run(program, model, output=None)
    assert world.parts == [STEP, ("delegate", {}, 6), *said("Hi")]


@pytest.mark.parametrize("with_agent", [False, True])
def test_the_summary_of_a_hook_is_hidden(reader, with_agent):
    class Summarizing(Hooks):
        async def prepare_model_request(self, ctx, request):
            if with_agent:
                await Agent(request.model).run("secret")
            else:
                await request.model.request(
                    [ModelRequest.user_text_prompt("secret")], None, request.model_request_parameters
                )
            return request

    assert reader.check(asking(Summarizing()), lambda request: request.prompt) == said("Hello")


@pytest.mark.parametrize("streams", [False, True])
@pytest.mark.parametrize("place", ["before_model_request", "after_model_request"])
def test_the_requests_in_the_asyncio_tasks_of_a_hook_are_hidden(reader, place, streams):
    async def hook(ctx, request_context, response=None):
        arguments = [ModelRequest.user_text_prompt("secret")], None, request_context.model_request_parameters
        for _ in range(2):
            await asyncio.create_task(request_context.model.request(*arguments))
        return response or request_context

    async def streaming(world):
        async with agent_of(world, hooks).run_stream("Hello") as result:
            await result.get_output()

    hooks = Hooks(**{place: hook})
    world = reader.run(streaming if streams else asking(hooks), lambda request: request.prompt)
    assert (world.parts, len(world.requests)) == (said("Hello"), 3)


def test_invalid_options_are_refused():
    for make in (
        lambda: AgentHubDurability(output="all"),
        run_output(None).__enter__,
    ):
        with pytest.raises(ValueError, match="output"):
            make()


def test_an_agent_in_a_tool_does_not_get_the_option_of_its_caller(reader):
    async def program(world):
        async def delegate():
            return len((await agent_of(world).run("secret")).output)

        await Agent(model_of(world), tools=[delegate], capabilities=[AgentHubDurability(output="text")]).run("Hello")

    def model(request):
        return "secret" if request.prompt == "secret" else turns(Call("delegate"), "Hi")(request)

    assert reader.run(program, model, output=None).stored == "Hi"


def test_the_error_of_invalid_arguments_is_hidden(reader):
    def count(number: int):
        return number

    world = reader.run(asking(tools=[count]), turns(Call("count", {"number": "many"}), "Done."))
    assert world.parts[1] == ("count", {"number": "many"}, FAILED)


@pytest.mark.short
@pytest.mark.parametrize("cause", ["a failed attempt", "a sleep"])
def test_an_agent_that_loses_its_option_takes_its_text_back(run, cause):
    runs, model = [], Script(["Let me look. ", call("wait", "1")], ["Done."])

    async def wait():
        if cause == "a sleep":
            await current_job().sleep(1.2)
        elif len(runs) == 1:
            raise ConnectionError

    async def handler(task, job):
        runs.append(task)
        durability = AgentHubDurability(output="text" if len(runs) == 1 else None)
        return (await Agent(model, tools=[wait], capabilities=[durability]).run("Hello")).output

    ended = run(handler, output=None)
    assert (ended.output, ended.text, ended.chunks[0], len(model.requests)) == ("Done.", "", "Let me look. ", 2)


def test_what_the_program_emits_in_the_step_of_a_silent_agent_stays(run):
    async def emit():
        await current_job().emit("Mine.")

    assert run(answering(durable(Script([emit, "secret"])), crash=True), output=None).text == "Mine."
