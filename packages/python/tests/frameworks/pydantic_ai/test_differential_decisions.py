"""Programs whose callbacks would decide differently in a later run of the handler."""

import uuid
from typing import Annotated

import pytest
from mock_provider import Call, turns
from programs import agent_of, is_first, pay_tool, report
from pydantic import AfterValidator, BaseModel, Field
from pydantic_ai import (
    FunctionToolset,
    ModelResponse,
    ModelRetry,
    PromptedOutput,
    RunContext,
    TextOutput,
    TextPart,
    Tool,
    ToolOutput,
)
from pydantic_ai.capabilities import HandleDeferredToolCalls, Hooks, PrepareTools
from pydantic_ai.exceptions import SkipModelRequest, SkipToolExecution
from test_differential import PAYING, Price

from agenthub import current_job


class Forbidden(Exception):
    pass


@pytest.mark.short
def test_an_output_function_runs_once_and_its_value_is_not_validated_again(compare):
    async def program(world):
        def bill(euros: int):
            world.effect("billed", euros)
            if euros > 7:
                raise ModelRetry("too much")
            return Price(cents=euros)

        return (await agent_of(world, output_type=ToolOutput(bill, name="bill")).run("Bill.")).output

    seen = compare(program, turns(Call("bill", {"euros": 9}), Call("bill", {"euros": 7})), step_retry=True)
    assert (seen.result.cents, seen.effects) == (700, [("billed", 9), ("billed", 7)])


def test_an_output_function_hands_over_to_another_agent(compare):
    async def program(world):
        async def translate(ctx: RunContext, text: str):
            if text == "draft":
                raise ModelRetry("finish it")
            return (await agent_of(world).run(text, usage=ctx.usage)).output

        result = await agent_of(world, output_type=TextOutput(translate)).run("Write.")
        return result.output, result.usage.requests

    assert compare(program, turns("draft", "final")).result == ("draft", 3)


def test_an_output_validator_decides_once(compare):
    async def program(world):
        agent = agent_of(world)

        @agent.output_validator
        def check(text: str):
            if is_first(world):
                raise ModelRetry("again")
            return text.upper()

        return (await agent.run("Write.")).output

    assert compare(program, turns("draft", "final")).result == "FINAL"


@pytest.mark.parametrize("place", [pytest.param("validator", marks=pytest.mark.short), "prepare"])
def test_a_callback_fills_the_deps_from_its_own_steps(compare, place):
    async def program(world):
        async def fill(ctx: RunContext, value):
            if not ctx.deps:
                ctx.deps["account"] = (await agent_of(world).run("Find.", usage=ctx.usage)).output
            return value

        agent, deps = agent_of(world, tools=[Tool(pay_tool(world), prepare=fill)] * (place == "prepare")), {}
        agent.output_validator(fill)
        result = await agent.run("Write.", deps=deps)
        if world.durable:
            await current_job().ask("Send?", answer=object)
        return deps, result.usage.requests

    assert compare(program, turns("A-17")).result == ({"account": "A-17"}, 2)


class Ticket(BaseModel):
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


@pytest.mark.parametrize(
    ("output_type", "reply"),
    [
        (list[Ticket], Call("final_result", {"response": [{}]})),
        (PromptedOutput([Ticket, int]), '{"result": {"kind": "Ticket", "data": {}}}'),
    ],
)
def test_an_output_keeps_its_random_default(compare, output_type, reply):
    async def program(world):
        output = (await agent_of(world, output_type=output_type).run("Open.")).output
        first = world.store.setdefault("output", output)
        await agent_of(world).run("Confirm.")
        return output == first

    assert compare(program, lambda request: reply if request.prompt == "Open." else "Done.").result is True


def test_the_validator_of_an_output_type_decides_once(compare):
    async def program(world):
        def is_free(seat):
            if seat != world.store.get("free", 2):
                raise ValueError("taken")
            return seat

        seat = (await agent_of(world, output_type=Annotated[int, AfterValidator(is_free)]).run("Book.")).output
        world.store["free"] = 1
        return (await agent_of(world).run(f"Seat {seat}.")).output

    def model(request):
        return Call("final_result", {"response": request.turn + 1}) if request.tools else request.prompt

    assert compare(program, model).result == "Seat 2."


def raising(condition, error, returned):
    """A hook that raises the error, or else returns the argument with that name."""

    async def hook(ctx, request_context=None, **arguments):
        if condition():
            raise error()
        return arguments.get(returned, request_context)

    return hook


@pytest.mark.parametrize(
    ("hook", "returned", "error"),
    [
        pytest.param("before_tool_execute", "args", lambda: SkipToolExecution("blocked"), marks=pytest.mark.short),
        ("before_tool_execute", "args", lambda: ModelRetry("blocked")),
        ("before_tool_execute", "args", Forbidden),
        ("before_model_request", "", lambda: SkipModelRequest(ModelResponse([TextPart("blocked")]))),
        ("before_model_request", "", Forbidden),
        ("after_model_request", "response", lambda: ModelRetry("blocked")),
        ("after_model_request", "response", Forbidden),
        ("before_run", "", Forbidden),
    ],
)
def test_what_a_hook_has_blocked_stays_blocked(compare, hook, returned, error):
    async def program(world):
        hooks = Hooks(**{hook: raising(lambda: is_first(world), error, returned)})
        return (await agent_of(world, hooks, tools=[pay_tool(world)]).run("Pay.")).output

    assert compare(program, PAYING, step_retry=True).effects == []


def test_a_call_that_a_hook_has_let_pass_keeps_its_result(compare):
    async def program(world):
        hook = raising(lambda: "paid" in world.store, lambda: SkipToolExecution("no funds"), "args")
        tools = FunctionToolset([pay_tool(world)]).prefixed("bank")
        result = await agent_of(world, Hooks(before_tool_execute=hook), toolsets=[tools]).run("Pay.")
        return result.output, result.usage.tool_calls

    call = Call("bank_pay", id="call_0")
    assert compare(program, turns(call, call, report)).result == ("paid 1; no funds", 2)


def test_a_cache_that_the_first_run_has_filled(compare):
    async def program(world):
        async def cached(ctx, *, request_context, handler):
            if ctx.run_step not in world.store:
                world.store[ctx.run_step] = await handler(request_context)
            return world.store[ctx.run_step]

        return (await agent_of(world, Hooks(model_request=cached), tools=[pay_tool(world)]).run("Pay.")).output

    assert compare(program, PAYING).result == "paid 1"


@pytest.mark.parametrize("kind", ["tool", "filter", "toolset", "capability", "approval"])
def test_a_tool_whose_effect_ends_its_availability(compare, kind):
    async def program(world):
        def is_due(*_):
            return "paid" not in world.store

        def offered(ctx, tools):
            return tools if is_due() else []

        tools = FunctionToolset([pay_tool(world)])
        toolsets = {
            "tool": FunctionToolset([Tool(pay_tool(world), prepare=lambda ctx, tool: tool if is_due() else None)]),
            "filter": tools.filtered(is_due),
            "toolset": tools.prepared(offered),
            "approval": tools.approval_required(lambda *_: not is_due()),
        }
        capabilities = [PrepareTools(offered)] if kind == "capability" else []
        return (await agent_of(world, *capabilities, toolsets=[toolsets.get(kind, tools)]).run("Pay.")).output

    assert compare(program, PAYING).result == "paid 1"


def test_a_handler_of_deferred_calls_decides_once(compare):
    async def program(world):
        def policy(ctx, requests):
            return requests.build_results(approvals={requests.approvals[0].tool_call_id: not is_first(world)})

        pay = Tool(pay_tool(world), requires_approval=True)
        return (await agent_of(world, HandleDeferredToolCalls(policy), tools=[pay]).run("Pay.")).output

    seen = compare(program, turns([Call("pay", {"euros": 9}), Call("pay", {"euros": 2})], report))
    assert (seen.effects, len(seen.run.questions)) == ([("paid", 2)], 1)
