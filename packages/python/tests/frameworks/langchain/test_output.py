"""The option `output` of `durable`, `run_turn` and `create_deep_agent`."""

import conversation
import pytest
from conversation import said
from langchain.agents import create_agent
from langchain.agents.middleware import (
    HumanInTheLoopMiddleware,
    PIIMiddleware,
    SummarizationMiddleware,
    before_model,
)
from langchain.agents.structured_output import ToolStrategy
from langchain.tools import ToolRuntime
from langchain_core.language_models import GenericFakeChatModel
from langchain_core.messages import AIMessage, ToolMessage
from langchain_core.tools import StructuredTool, ToolException
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command
from mock_provider import Call, Reply, turns
from plain_or_durable import agent_of, chat, last_text, talk, turn
from pydantic import BaseModel
from reading import STEP
from scripted import asking

from agenthub import App, current_job
from agenthub.frameworks import run_output
from agenthub.frameworks._shared.output import Output
from agenthub.frameworks.deepagents import create_deep_agent
from agenthub.frameworks.langchain import durable

both_ways = pytest.mark.parametrize("start", [talk, turn])
EMAIL = "ann@example.com"


def broken() -> str:
    """Fails."""
    raise ToolException("out of order")


def find(name: str) -> str:
    """Finds an address."""
    return EMAIL


TOOLS = [
    conversation.look,
    StructuredTool.from_function(broken, handle_tool_error=True),
    conversation.export,
    conversation.pay,
]


def program_of(start, *arguments, **options):
    async def program(world):
        return await start(world, agent_of(world, *arguments, **options), asking("Hello"))

    return program


@pytest.mark.parametrize("start", [talk, turn])
def test_the_parts_survive_crashes_and_approvals(reader, start):
    async def program(world):
        model = chat(world, use_responses_api=True)
        await start(world, agent_of(world, TOOLS, [HumanInTheLoopMiddleware({"pay": True})], model=model), asking("Hi"))

    assert reader.check(program, conversation.MODEL, answer=conversation.answer) == conversation.expected()


def test_an_agent_in_a_thread_has_the_same_parts(reader):
    def pay(euros: int) -> str:
        """Pays."""
        return "paid"

    def program(world):
        agent_of(world, [pay], [HumanInTheLoopMiddleware({"pay": True})]).invoke(asking("Hello"))

    model = turns([Call("pay", {"euros": 5}), Call("pay", {"euros": 900})], Reply("Cut", finish="length"))
    assert reader.check(program, model, answer=conversation.answer) == [
        STEP,
        ("pay", {"euros": 5}, "asked", "paid"),
        ("pay", {"euros": 900}, "asked", "denied"),
        STEP,
        ("text", "Cut"),
        ("finish", "length"),
    ]


@both_ways
def test_a_deep_agent_shows_its_approvals_and_hides_its_sub_agents(reader, start):
    async def program(world):
        helper = {"name": "helper", "description": "Helps.", "system_prompt": "helper"}
        agent = create_deep_agent(chat(world), [conversation.pay], interrupt_on={"pay": True}, subagents=[helper])
        await start(world, agent, asking("Hello"))

    task = {"description": "Help", "subagent_type": "helper"}
    main = turns([Call("pay", {"euros": 900}), Call("pay", {"euros": 5})], Call("task", task), "Done.")
    parts = reader.check(
        program, lambda each: "Yes" if each.prompt == "Help" else main(each), answer=conversation.answer
    )
    calls = [("pay", {"euros": 900}, "asked", "denied"), ("pay", {"euros": 5}, "asked", "paid 5")]
    assert parts == [STEP, *calls, STEP, ("task", task, "Yes"), *said("Done.")]


@both_ways
@pytest.mark.parametrize("is_inside", [True, False])
def test_pii_middleware_applies_first(reader, start, is_inside):
    async def program(world):
        pii = PIIMiddleware("email", apply_to_output=True, apply_to_tool_results=True)
        middleware = durable([pii]) if is_inside else [pii, *durable()]
        await start(world, create_agent(chat(world), [find], middleware=middleware), asking("Hello"))

    model, hidden = turns(Call("find", {"name": EMAIL if is_inside else "Ann"}), f"Ask {EMAIL}"), "[REDACTED_EMAIL]"
    call = "find", {"name": hidden if is_inside else "Ann"}, hidden
    assert reader.check(program, model) == [STEP, call, *said(f"Ask {hidden}")]
    assert EMAIL not in reader.run(program, model).stored + reader.run(program, model, output="text").stored


@both_ways
def test_a_result_is_what_the_next_model_call_gets(reader, start):
    @before_model
    def censor(state, runtime):
        last = state["messages"][-1]
        return {"messages": [last.model_copy(update={"content": "***"})]} if last.type == "tool" else None

    parts = reader.check(program_of(start, [find], [censor]), turns(Call("find", {"name": "Ann"}), "Done."))
    assert parts == [STEP, ("find", {"name": "Ann"}, "***"), *said("Done.")]


@both_ways
def test_the_result_that_ends_the_agent_is_emitted(reader, start):
    program = program_of(start, [StructuredTool.from_function(find, return_direct=True)])
    parts = reader.check(program, turns(Call("find", {"name": "Ann"})))
    assert parts == [STEP, ("find", {"name": "Ann"}, EMAIL), ("finish", "tool-calls")]


def test_a_handoff_to_another_agent_has_its_result(reader):
    def transfer(runtime: ToolRuntime) -> Command:
        """Hands over."""
        messages = [*runtime.state["messages"], ToolMessage("ok", tool_call_id=runtime.tool_call_id)]
        return Command(goto="b", update={"messages": messages}, graph=Command.PARENT)

    async def program(world):
        graph = StateGraph(MessagesState).add_node("a", agent_of(world, [transfer], name="a"), destinations=("b",))
        graph.add_node("b", agent_of(world, name="b")).add_edge(START, "a")
        await graph.compile().ainvoke(asking("Hello"))

    assert reader.run(program, turns(Call("transfer"), "Done.")).parts == [STEP, ("transfer", {}, "ok"), *said("Done.")]


class Verdict(BaseModel):
    reason: str


@both_ways
def test_summaries_tagged_tools_and_structured_responses_are_hidden(reader, start):
    async def program(world):
        summarizer = SummarizationMiddleware(chat(world, "side"), trigger=("messages", 3), keep=("messages", 2))
        tools = [StructuredTool.from_function(find, tags=["nostream"])]
        agent = agent_of(world, tools, [summarizer], response_format=ToolStrategy(Verdict))
        await start(world, agent, asking("Hello"))

    main = turns(Call("find", {"name": "secret"}), Call("Verdict", {"reason": "secret"}))
    world = reader.run(program, lambda request: "secret" if request.model == "side" else main(request))
    assert [each.model for each in world.requests] == ["main", "side", "main"]
    assert world.parts == [STEP, STEP, ("finish", "tool-calls")]


@both_ways
def test_single_runs_are_hidden(reader, start):
    async def program(world):
        hidden = create_agent(chat(world), [find], middleware=durable(output="none"))
        shown = create_agent(chat(world), [find], middleware=durable(output="parts"))
        await start(world, hidden, asking("secret"))
        await start(world, agent_of(world, [find]), asking("secret by default"))
        await start(world, create_deep_agent(chat(world), [find]), asking("deep secret"))
        with run_output("none"):
            await start(world, shown, asking("secret too"))
        await shown.ainvoke(asking("tagged"), {"tags": ["nostream"]})

    assert reader.run(program, turns(Call("find", {"name": "Ann"}), "secret"), output=None).stored == ""


def test_a_node_hides_its_calls_and_a_subgraph_keeps_its_order(reader):
    async def program(world):
        async def screen(state):
            await chat(world, "side").ainvoke("Safe?", {"tags": ["nostream"]})
            with run_output("none"):
                return {"messages": [await chat(world, "side").ainvoke("Sure?")]}

        graph = StateGraph(MessagesState).add_sequence([screen, ("agent", agent_of(world, [find], output="parts"))])
        await turn(world, graph.add_edge(START, "screen").compile(), asking("Hello"))

    def model(request):
        return "secret" if request.model == "side" else "Done." if request.results else Call("find", {"name": "Ann"})

    assert reader.check(program, model) == [STEP, ("find", {"name": "Ann"}, EMAIL), *said("Done.")]


@both_ways
def test_the_tools_sources_and_files_of_the_provider_are_parts(reader, start):
    blocks = [
        {"type": "server_tool_call", "id": "1", "name": "search", "args": {"q": "a"}},
        {"type": "server_tool_result", "tool_call_id": "1", "status": "success", "output": ["b"]},
        {"type": "image", "base64": "cG5n", "mime_type": "image/png"},
        {"type": "text", "text": "Found.", "annotations": [{"type": "citation", "url": "https://example.com"}]},
    ]
    model = GenericFakeChatModel(messages=iter([AIMessage(content_blocks=blocks)]), disable_streaming=True)
    assert reader.run(program_of(start, model=model), turns("")).parts == [
        STEP,
        ("text", "Found."),
        ("search", {"q": "a"}, ["b"]),
        ("file", "data:image/png;base64,cG5n"),
        ("source-url", "https://example.com"),
        ("finish", "stop"),
    ]


@both_ways
@pytest.mark.parametrize(
    "create", [create_deep_agent, lambda model, output: create_agent(model, middleware=durable(output=output))]
)
def test_the_option_of_the_agent_is_enough(reader, start, create):
    async def program(world):
        return await start(world, create(chat(world), output="parts"), asking("Hello"))

    world = reader.run(program, turns("Hi"), output=None)
    assert world.parts == said("Hi")
    assert not any(name.startswith("agenthub") for name in world.result)


@pytest.mark.parametrize("mode", ["updates", "messages"])
def test_a_streaming_handler_emits_the_last_result(reader, mode):
    async def program(world):
        agent = agent_of(world, [StructuredTool.from_function(find, return_direct=True)])
        async for _ in agent.astream(asking("Hello"), stream_mode=mode):
            pass

    assert reader.run(program, turns(Call("find", {"name": "Ann"}))).parts[1] == ("find", {"name": "Ann"}, EMAIL)


@pytest.mark.parametrize("checkpointer", [None, False])
@pytest.mark.parametrize("output", [None, "none"])
def test_an_agent_does_not_get_the_option_of_its_graph(reader, output, checkpointer):
    async def program(world):
        agent = create_agent(chat(world), [find], middleware=durable(output=output), checkpointer=checkpointer)
        graph = StateGraph(MessagesState).add_node("agent", agent).add_edge(START, "agent")
        await turn(world, graph.compile(), asking("Hello"))

    assert reader.check(program, turns(Call("find", {"name": "Ann"}), "secret")) == []


@both_ways
@pytest.mark.parametrize("inner", ["a model", "an agent", "another adapter"])
def test_what_a_tool_runs_is_hidden(reader, start, inner):
    async def program(world):
        async def judge() -> str:
            """Judges."""
            side = chat(world, "side")
            if inner == "a model":
                await side.ainvoke("Safe?")
            elif inner == "an agent":
                await agent_of(world, model=side).ainvoke(asking("Safe?"))
            else:
                await Output(current_job(), None).emit("secret")
            return "judged"

        await start(world, agent_of(world, [judge]), asking("Hello"))

    main = turns(Call("judge"), "Done.")
    world = reader.run(program, lambda request: "secret" if request.model == "side" else main(request), output="text")
    assert (world.stored, world.requests[-1].results) == ("Done.", ["judged"])


@pytest.mark.parametrize("modes", [("parts", None), (None, "parts"), ("text", "parts")])
def test_a_task_that_waits_for_an_approval_continues_with_another_output(harness, provider, modes):
    app, runs = App(), []

    @app.handler("type:a")
    async def handler(task):
        runs.append(task)
        middleware = durable([HumanInTheLoopMiddleware({"pay": True})], output=modes[len(runs) > 1])
        return last_text(
            await create_agent(chat(provider), [conversation.pay], middleware=middleware).ainvoke(asking("Hi"))
        )

    provider.reset(turns(Call("pay", {"euros": 5}), "Done."))
    run = harness.run(app, "type:a", answers=[True])
    assert (run.result.text(), len(runs), len(provider.requests)) == ("Done.", 2, 2)
