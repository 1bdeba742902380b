"""The option `output`."""

import asyncio

import agents
import conversation
import pytest
from agents import GuardrailFunctionOutput, ToolGuardrailFunctionOutput, function_tool
from agents.extensions.handoff_filters import remove_all_tools
from agents.models.fake_id import FAKE_RESPONSES_ID
from conversation import said
from mock_provider import Call, Reply, turns
from openai.types.responses import Response
from programs import agent_of, by_agent, client_of, output_of
from reading import FAILED, STEP

from agenthub.frameworks import run_output
from agenthub.frameworks.openai_agents import Runner


def asking(**options):
    async def program(world):
        return await output_of(world, agent_of(world, **options))

    return program


def broken() -> str:
    raise ValueError("secret")


def salary() -> str:
    return "secret"


@pytest.mark.parametrize(("chat", "is_streamed"), [(False, False), (True, False), (False, True)])
def test_the_parts_survive_crashes_and_approvals(reader, chat, is_streamed):
    async def program(world):
        tools = [
            function_tool(conversation.look),
            function_tool(broken, failure_error_function=lambda *_: "out of order"),
            function_tool(conversation.export),
            function_tool(conversation.pay, needs_approval=True),
        ]
        await output_of(world, agent_of(world, chat=chat, tools=tools), events=[] if is_streamed else None)

    assert reader.check(program, conversation.MODEL, answer=conversation.answer) == conversation.expected()


def test_a_timeout_is_an_error(reader):
    async def slow() -> None:
        await asyncio.sleep(60)

    tool = function_tool(slow, timeout=0.01, timeout_error_function=lambda *_: "too slow")
    assert reader.run(asking(tools=[tool]), turns(Call("slow"), "Done.")).parts[1] == ("slow", {}, FAILED)


def test_a_truncated_answer_has_its_finish_reason(reader):
    assert reader.run(asking(chat=True), turns(Reply("Cut", finish="length"))).parts[-1] == ("finish", "length")


@pytest.mark.parametrize("side", ["input", "output"])
def test_a_result_is_that_of_the_tools_guardrails(reader, side):
    guardrail = getattr(agents, f"tool_{side}_guardrail")(lambda _: ToolGuardrailFunctionOutput.reject_content("***"))
    tool = function_tool(salary, **{f"tool_{side}_guardrails": [guardrail]})
    parts = reader.check(asking(tools=[tool]), turns(Call("salary"), "Done."))
    assert parts == [STEP, ("salary", {}, FAILED), *said("Done.")]


@pytest.mark.parametrize("trips", [False, True])
def test_an_input_guardrail_holds_all_parts_back(reader, trips):
    @agents.input_guardrail
    async def slow(*_):
        await asyncio.sleep(0.1)
        return GuardrailFunctionOutput(None, trips)

    program, model = asking(input_guardrails=[slow]), turns(Reply("Hi", reasoning="Hm."))
    if trips:
        assert reader.run(program, model, fails=True).stored == ""
    else:
        assert reader.check(program, model) == [STEP, ("reasoning", "Hm."), *said("Hi")[1:]]


@pytest.mark.parametrize("behavior", ["run_llm_again", "stop_on_first_tool"])
def test_an_output_guardrail_hides_what_it_rejects(reader, behavior):
    check = agents.output_guardrail(lambda _, __, output: GuardrailFunctionOutput(None, "secret" in output))
    program = asking(output_guardrails=[check], tools=[function_tool(salary)], tool_use_behavior=behavior)
    reply = Reply("secret", reasoning="secret") if behavior == "run_llm_again" else Call("salary")
    world = reader.run(program, turns(reply), fails=True)
    assert isinstance(world.error, agents.OutputGuardrailTripwireTriggered)
    assert "secret" not in world.stored
    assert reader.check(program, turns("Fine.")) == said("Fine.")


def test_a_handoff_is_a_call_and_agents_in_tools_and_guardrails_are_hidden(reader):
    async def program(world):
        inner = agent_of(world, "inner")

        @agents.input_guardrail(run_in_parallel=False)
        async def screen(*_):
            return GuardrailFunctionOutput((await Runner.run(inner, "Safe?")).final_output, False)

        expert = agent_of(world, "b", tools=[inner.as_tool("ask", "Asks.")])
        handoff = agents.handoff(expert, input_filter=remove_all_tools)
        await Runner.run(agent_of(world, handoffs=[handoff], input_guardrails=[screen]), "Hello", output="parts")

    model = by_agent(
        a=turns(Call("transfer_to_b", id="1")), b=turns(Call("ask", {"input": "?"}), "Hi"), inner=turns("Yes")
    )
    assert reader.run(program, model, output=None).parts == [
        STEP,
        ("transfer_to_b", {}, '{"assistant": "b"}'),
        STEP,
        ("ask", {"input": "?"}, "Yes"),
        *said("Hi"),
    ]


def test_the_tools_and_sources_of_the_provider_are_parts(reader):
    link = {"type": "url_citation", "url": "https://example.com", "title": "A", "start_index": 0, "end_index": 1}
    items = [
        {"type": "web_search_call", "id": "1", "status": "completed", "action": {"type": "search", "query": "a"}},
        {"type": "image_generation_call", "id": "2", "status": "completed", "result": "cG5n"},
        {"type": "message", "id": "3", "role": "assistant", "status": "completed"}
        | {"content": [{"type": "output_text", "text": "Found.", "annotations": [link]}]},
    ]

    class Searching(agents.OpenAIResponsesModel):
        async def get_response(self, *_, **__):
            return agents.ModelResponse(Response.construct(output=items).output, agents.Usage(), FAKE_RESPONSES_ID)

    async def program(world):
        await Runner.run(agents.Agent("a", model=Searching("a", client_of(world.url))), "Hello")

    assert reader.check(program, turns("")) == [
        STEP,
        ("web_search", {"action": items[0]["action"]}, {"status": "completed"}),
        ("file", "data:image/png;base64,cG5n"),
        ("text", "Found."),
        ("source-url", "https://example.com"),
        ("finish", "stop"),
    ]


def test_single_runs_are_hidden(reader):
    async def program(world):
        agent = agent_of(world, tools=[function_tool(salary)])
        await Runner.run(agent, "secret", output="none")
        with run_output("none"):
            await Runner.run(agent, "secret too", output="parts")
        await Runner.run(agent, "secret by default")
        await Runner.run(agent, "Hello", output="text")

    world = reader.run(program, turns(Call("salary"), lambda request: request.prompt), output=None)
    assert world.stored == "Hello"


@pytest.mark.short
def test_a_run_without_the_option_hides_its_handoffs_and_tools(reader):
    async def program(world):
        expert = agent_of(world, "b", tools=[agent_of(world, "inner").as_tool("ask", "Asks.")])
        return (await Runner.run(agent_of(world, handoffs=[expert]), "Hello")).final_output

    model = by_agent(
        a=turns(Call("transfer_to_b", id="1")), b=turns(Call("ask", {"input": "?"}), "Hi"), inner=turns("Yes")
    )
    world = reader.run(program, model, output=None)
    assert (world.stored, world.result) == ("", "Hi")


def test_the_exception_of_a_tool_is_hidden_although_the_model_gets_it(reader):
    tool = function_tool(broken, failure_error_function=lambda _, error: str(error))
    world = reader.run(asking(tools=[tool]), turns(Call("broken"), "Done."))
    assert world.requests[-1].results == ["secret"]
    assert "secret" not in world.stored
