"""Programs with tools, state and several agents. Each behaves as without the adapter, also after any crash."""

import asyncio
from dataclasses import dataclass, field
from decimal import Decimal

import pytest
from fastmcp import FastMCP
from mock_provider import Call, turns
from programs import agent_of, is_first, model_of, pay_tool, report
from pydantic import BaseModel, field_validator
from pydantic_ai import (
    AbstractToolset,
    BinaryContent,
    CallDeferred,
    DeferredToolRequests,
    FunctionToolset,
    ModelRetry,
    RunContext,
    RunUsage,
    Tool,
    ToolReturn,
    UsageLimitExceeded,
    UsageLimits,
)
from pydantic_ai.capabilities import Capability, ProcessHistory
from pydantic_ai.mcp import MCPToolset
from pydantic_ai.toolsets import DynamicToolset

from agenthub.frameworks import run_key

PAYING = turns(Call("pay"), report)


@dataclass
class Cart:
    items: list[str] = field(default_factory=list)


class Price(BaseModel):
    cents: Decimal

    @field_validator("cents")
    @classmethod
    def from_euros(cls, euros):
        return euros * 100


class OwnToolset(AbstractToolset):
    id = None

    def __init__(self, function):
        self.functions = FunctionToolset([function])

    async def get_tools(self, ctx):
        return await self.functions.get_tools(ctx)

    async def call_tool(self, name, tool_args, ctx, tool):
        return await self.functions.call_tool(name, tool_args, ctx, tool)


def shopping(state):
    async def program(world):
        agent, cart = agent_of(world, state=state), Cart()
        agent.instructions(lambda ctx: f"The cart has {ctx.deps.items}.")

        @agent.tool
        def add(ctx: RunContext[Cart], item: str):
            ctx.deps.items.append(item)

        @agent.tool(requires_approval=True)
        async def order(ctx: RunContext[Cart]):
            world.effect("ordered", ctx.deps.items)

        await agent.run("Buy tea.", deps=cart)
        return cart

    return program, turns(Call("add", {"item": "tea"}), Call("order"), "Done.")


@pytest.mark.parametrize("state", [pytest.param(True, marks=pytest.mark.short), ["items"]])
def test_declared_deps_survive_an_approval(compare, state):
    assert compare(*shopping(state)).effects == [("ordered", ["tea"])]


def test_a_change_of_undeclared_deps_fails(compare):
    compare(*shopping(None), stops="state=['items']")


def test_a_rule_asks_once_for_each_call_and_a_refusal_has_a_reason(compare):
    async def program(world):
        tools = FunctionToolset([pay_tool(world)]).approval_required(lambda ctx, tool, args: args["euros"] > 5)
        return (await agent_of(world, toolsets=[tools]).run("Pay.")).output

    def answer(tool, arguments):
        return arguments["euros"] < 50 or {"approved": False, "reason": "too much"}

    seen = compare(program, turns([Call("pay", {"euros": n}) for n in (90, 9, 1)], report), answer=answer)
    assert (sorted(seen.result.split("; ")), len(seen.run.questions)) == (["paid 1", "paid 9", "too much"], 2)


@pytest.mark.parametrize("end_strategy", ["early", "exhaustive"])
@pytest.mark.parametrize("beside", [[], [Call("final_result", {"response": 1})]])
def test_a_refusal_does_not_become_the_output(compare, end_strategy, beside):
    async def program(world):
        tool = Tool(pay_tool(world), requires_approval=True)
        return (await agent_of(world, tools=[tool], output_type=int, end_strategy=end_strategy).run("Pay.")).output

    model = turns([Call("pay"), *beside], Call("final_result", {"response": 0}))
    seen = compare(program, model, answer=lambda *_: False)
    assert (seen.result, seen.effects) == (len(beside), [])


@pytest.mark.short
def test_concurrent_runs_that_start_in_another_order(compare):
    async def program(world):
        agent, usage = agent_of(world, tools=[pay_tool(world)]), RunUsage()
        names = ["Ann", "Robert"][:: 1 if is_first(world) else -1]
        results = await asyncio.gather(*(agent.run(name, usage=usage) for name in names))
        return {name: each.output for name, each in zip(names, results)}, usage.requests

    model = turns(lambda request: Call("pay", {"euros": len(request.prompt)}, "call_0"), report)
    assert compare(program, model).result == ({"Ann": "paid 3", "Robert": "paid 6"}, 4)


def test_concurrent_agents_that_differ_only_in_the_closure_of_a_tool(compare):
    async def program(world):
        async def serve(name):
            return name, (await agent_of(world, tools=[Tool(lambda: name, name="pay")]).run("Pay.")).output

        return dict(await asyncio.gather(*map(serve, ["Ann", "Bob"][:: 1 if is_first(world) else -1])))

    assert compare(program, PAYING).result == {"Ann": "Ann", "Bob": "Bob"}


def test_concurrent_runs_with_keys(compare):
    async def program(world):
        async def write(name):
            with run_key(name):
                return (await agent_of(world).run("Write.", instructions=name)).output

        return await asyncio.gather(write("Ann"), write("Bob"))

    seen = compare(program, lambda request: request.system)
    assert seen.result == ["Ann", "Bob"]
    assert {step.key for step in seen.run.steps} == {"@Ann/1", "@Bob/1"}


def test_parallel_agents_in_tools_ask_and_add_their_usage(compare):
    async def program(world):
        clerk = agent_of(world, tools=[Tool(pay_tool(world), requires_approval=True)])

        async def delegate(ctx: RunContext, euros: int):
            return (await clerk.run(str(euros), usage=ctx.usage)).output

        result = await agent_of(world, tools=[delegate]).run("Pay both.")
        return result.output, result.usage.requests, result.usage.tool_calls, result.usage.total_tokens

    def plan(request):
        if "pay" in request.tools:
            return Call("pay", {"euros": int(request.prompt)})
        return [Call("delegate", {"euros": euros}) for euros in (1, 2)]

    assert compare(program, turns(plan, report)).result == ("paid 1; paid 2", 6, 4, 90)


def test_a_usage_limit_counts_the_requests_of_an_inner_agent(compare):
    async def program(world):
        async def pay(ctx: RunContext):
            return (await agent_of(world).run("Check.", usage=ctx.usage)).output

        await agent_of(world, tools=[pay]).run("Pay.", usage_limits=UsageLimits(request_limit=2))

    seen = compare(program, lambda request: Call("pay") if request.tools else "Checked.")
    assert (type(seen.error), len(seen.requests)) == (UsageLimitExceeded, 2)


TOOLSETS = {
    "functions": lambda pay: FunctionToolset([pay]),
    "own class": OwnToolset,
    "dynamic": lambda pay: DynamicToolset(lambda ctx: FunctionToolset([pay])),
    "dynamic with id": lambda pay: DynamicToolset(lambda ctx: FunctionToolset([pay]), id="bank"),
    "MCP": lambda pay: MCPToolset(FastMCP("bank", tools=[pay])),
    "MCP with id": lambda pay: MCPToolset(FastMCP("bank", tools=[pay]), id="bank"),
}


@pytest.mark.parametrize("kind", TOOLSETS)
def test_a_run_brings_its_model_and_its_toolset(compare, kind):
    async def program(world):
        toolset = TOOLSETS[kind](pay_tool(world)).prefixed("bank")
        return (await agent_of(world, model=None).run("Pay.", model=model_of(world), toolsets=[toolset])).output

    assert compare(program, turns(Call("bank_pay"), report)).effects == [("paid", 1)]


def test_a_tool_that_adds_a_tool_fails(compare):
    async def program(world):
        tools = FunctionToolset()
        tools.add_function(lambda: bool(tools.add_function(pay_tool(world))), name="unlock")
        await agent_of(world, toolsets=[tools]).run("Pay.")

    compare(program, turns(Call("unlock"), "Done."), stops="has changed 'tools' in its toolset")


def test_a_capability_that_is_loaded_on_demand(compare):
    async def program(world):
        bank = Capability(id="bank", description="Pays.", tools=[pay_tool(world)], defer_loading=True)
        return (await agent_of(world, bank).run("Pay.")).output

    model = turns(Call("load_capability", {"id": "bank"}), lambda r: "Done." if "paid 1" in r.results else Call("pay"))
    assert compare(program, model).effects == [("paid", 1)]


def test_the_history_has_the_values_of_tools_with_their_classes(compare):
    async def program(world):
        def quote(price: Price):
            return price

        def photo():
            return ToolReturn((1, 2), content=[BinaryContent(b"\xff\xd8", media_type="image/jpeg")], metadata=Cart())

        result = await agent_of(world, tools=[quote, photo]).run("Look.")
        return [(part.content, part.metadata) for part in result.all_messages()[2].parts[:2]]

    seen = compare(program, turns([Call("quote", {"cents": 7}), Call("photo")], "Done."))
    assert seen.result == [(Price(cents=7), None), ((1, 2), Cart())]


def test_invalid_arguments_and_retries_in_a_thread(compare):
    def program(world):
        def check(ctx, euros=1):
            world.effect("checked", euros)
            if euros > 5:
                raise ModelRetry("at most 5")

        return agent_of(world, tools=[Tool(pay_tool(world), args_validator=check)], retries=3).run_sync("Pay.").output

    seen = compare(program, turns(*(Call("pay", {"euros": euros}) for euros in ("many", 9, 2)), report))
    assert seen.effects == [("checked", 9), ("checked", 2), ("paid", 2)]


def test_a_conversation_keeps_its_id_and_its_system_prompt(compare):
    async def program(world):
        agent = agent_of(world, ProcessHistory(lambda messages: messages[:5]), tools=[pay_tool(world)])
        agent.system_prompt(lambda: f"Paid before: {'paid' in world.store}.")
        first = await agent.run("Pay.")
        second = await agent.run("Thanks.", message_history=first.all_messages())
        return second.output, len(second.new_messages())

    async def with_id(world):
        async with agent_of(world).iter("Hello.") as run:
            first = world.store.setdefault("id", run.conversation_id)
            nodes = [type(node).__name__ async for node in run]
        return run.result.conversation_id == first, len(nodes)

    assert compare(program, turns(Call("pay"), lambda request: request.system)).result == ("Paid before: False.", 2)
    assert compare(with_id, report).result == (True, 4)


def test_a_call_that_the_program_executes_between_two_runs(compare):
    async def program(world):
        def pay():
            world.effect("deferred")
            raise CallDeferred({"price": Price(cents=7)})

        agent = agent_of(world, tools=[pay], output_type=[str, DeferredToolRequests])
        first = await agent.run("Pay.")
        calls = {id: str(each["price"].cents) for id, each in first.output.metadata.items()}
        results = first.output.build_results(calls=calls)
        return (await agent.run(message_history=first.all_messages(), deferred_tool_results=results)).output

    assert compare(program, PAYING).result == "700"
