"""Agents of `create_agent` behave the same without the adapter, with it, and after a crash at each step."""

import asyncio
import contextlib
import enum
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Annotated, NotRequired

import openai
import pytest
from differential import World
from langchain.agents import AgentState, create_agent
from langchain.agents import middleware as mw
from langchain.agents.structured_output import ProviderStrategy, ToolStrategy
from langchain.tools import ToolRuntime, tool
from langchain_core.messages import AIMessage, RemoveMessage, ToolMessage
from langchain_core.runnables import RunnableParallel
from langgraph.channels import UntrackedValue
from langgraph.config import get_store, get_stream_writer
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.graph.message import REMOVE_ALL_MESSAGES
from langgraph.store.memory import InMemoryStore
from langgraph.types import Command
from mock_provider import Call, HttpError, Reply, turns
from plain_or_durable import THREAD, agent_of, chat, echo, effect_tool, last_text, suspend, talk
from pydantic import BaseModel, Field, field_validator
from scripted import asking

from agenthub import App
from agenthub.frameworks import run_key
from agenthub.frameworks.langchain import _models, _tools, durable

MAILING = turns(lambda request: Call("mail", {"item": request.prompt}, id="same"), echo)


@pytest.mark.parametrize("responses", [False, True])
def test_parallel_tools_with_a_thread_id(compare, responses):
    def program(world):
        # LangChain omits the status of a streamed item of the Responses API.
        model = chat(world, use_responses_api=True, streaming=True) if responses else None
        agent = agent_of(world, [effect_tool(world, "mail")], model=model)
        return last_text(agent.invoke(asking(), THREAD))

    calls = [Call("mail", {"item": name}) for name in "ab"]
    assert compare(program, turns(Reply("Wait. ", calls), echo)).result == "mail a | mail b"


@pytest.mark.short
def test_concurrent_runs_of_one_agent(compare):
    async def program(world):
        agent = agent_of(world, [effect_tool(world, "mail")])
        return list(map(last_text, await agent.abatch([asking("Ann"), asking("Bob")])))

    assert compare(program, MAILING).result == ["mail Ann", "mail Bob"]


def test_a_batch_in_threads(compare):
    def program(world):
        return list(map(last_text, agent_of(world, [effect_tool(world, "mail")]).batch(list(map(asking, "abc")))))

    assert compare(program, MAILING).result == ["mail a", "mail b", "mail c"]


def test_runs_that_start_in_another_order_each_time(compare):
    async def program(world):
        names = world.store["names"] = world.store.get("names", ["Ann", "Bob"])[::-1]
        states = await asyncio.gather(*(agent_of(world).ainvoke(asking(name)) for name in names))
        letters = dict(zip(names, map(last_text, states)))
        await suspend(world)
        return letters

    assert compare(program, echo).result == {"Ann": "Ann", "Bob": "Bob"}


def test_agents_without_names_on_one_prompt(compare):
    def program(world):
        (roles := world.store.setdefault("roles", ["pro", "con"])).reverse()
        return RunnableParallel({each: agent_of(world, system_prompt=each) | last_text for each in roles}).invoke(
            asking()
        )

    assert compare(program, lambda request: request.system).result == {"pro": "pro", "con": "con"}


@pytest.mark.parametrize("refusal", [False, {"approved": False, "reason": "Too much."}])
def test_an_approval_and_a_refusal(compare, refusal):
    async def program(world):
        agent = agent_of(world, [effect_tool(world, "pay")], [mw.HumanInTheLoopMiddleware({"pay": True})])
        return last_text(await talk(world, agent))

    model = turns([Call("pay", {"item": "tea"}), Call("pay", {"item": "gold"})], echo)
    seen = compare(program, model, answer=lambda _, arguments: arguments["item"] == "tea" or refusal)
    assert seen.effects == [("pay", "tea")]
    assert ("Too much." in seen.result) == bool(refusal)


def till(world, mode="batched"):
    """The model's answer differs from each result. The hooks show where the graph goes after the tools."""

    @mw.before_model
    def prepare(state, runtime):
        world.effect("prepare")

    @mw.after_agent
    def close(state, runtime):
        world.effect("close")

    tools = [tool(effect_tool(world, "pay"), return_direct=True), effect_tool(world, "mail")]
    approval = mw.HumanInTheLoopMiddleware({"pay": True, "mail": True}, interrupt_mode=mode)
    return agent_of(world, tools, [prepare, close, approval])


def only_tea(_, arguments):
    return arguments["item"] == "tea" or (arguments["item"] == "gold" and {"approved": False, "reason": "Too much."})


def calls_of(text):
    return [Call(name, {"item": item}) for name, item in map(str.split, text.split(", "))]


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("calls", "mode", "answer"),
    [
        ("pay tea", "batched", "pay tea"),
        ("pay rum", "batched", "Sorry."),
        ("pay gold", "batched", "Sorry."),
        ("pay gold, pay rum", "batched", "Sorry."),
        ("pay gold, pay tea", "batched", "pay tea"),
        ("mail tea, pay gold", "batched", "Sorry."),
        ("pay tea, mail gold", "batched", "Sorry."),
        ("pay gold", "per_call", "User rejected the tool call for `pay` with reason: Too much."),
    ],
)
def test_the_refusal_of_a_tool_that_returns_directly(compare, calls, mode, answer, is_async):
    async def on_loop(world):
        text = last_text(await talk(world, till(world, mode)))
        await suspend(world)
        return text

    def in_thread(world):
        return last_text(till(world, mode).invoke(asking())) if world.durable else asyncio.run(on_loop(world))

    program, model = on_loop if is_async else in_thread, turns(calls_of(calls), "Sorry.")
    assert compare(program, model, answer=only_tea).result == answer


def test_a_refusal_that_follows_a_direct_result_goes_to_the_model(harness, provider):
    """Plain LangChain moves the refusal before the result, and ends."""
    provider.reset(turns(calls_of("pay tea, pay gold"), lambda request: f"Got {len(request.results)} results."))
    world = World(provider, only_tea, durable=True)
    run = harness.run(lambda task, job: last_text(till(world).invoke(asking())), "type:a", answers=world.reply_to)
    assert run.result.text() == "Got 2 results."
    assert world.effects == [("prepare",), ("pay", "tea"), ("prepare",), ("close",)]


@pytest.mark.parametrize("key", ["", "ann"])
@pytest.mark.parametrize(("upgrade_at", "answer"), [("tool-approval", "Sorry."), ("Continue?", "User rejected")])
def test_a_task_of_a_release_that_ends_the_agent_at_a_refusal(harness, provider, upgrade_at, answer, key):
    async def released_response(*arguments):
        return {name: each for name, each in (await respond(*arguments)).items() if name != "routes"}

    async def handler(task, job):
        with run_key(key) if key else contextlib.nullcontext():
            text = last_text(await till(world).ainvoke(asking()))
        await job.ask("Continue?", answer=object)
        return text

    def refuse(question):
        if upgrade_at in question.text():
            release.undo()
        return False

    provider.reset(turns(calls_of("pay gold"), "Sorry."))
    world, respond, app = World(provider, None, durable=True), _models.respond, App()
    app.handler("type:till")(handler)
    with pytest.MonkeyPatch.context() as release:
        release.setattr(_models, "respond", released_response)
        release.setattr(_tools, "route_by_last_call", lambda *_, **__: None)
        assert harness.run(app, "type:till", answers=refuse).result.text().startswith(answer)


def test_a_refused_direct_tool_beside_a_structured_response(compare):
    async def program(world):
        tools, approval = (
            [tool(effect_tool(world, "pay"), return_direct=True)],
            mw.HumanInTheLoopMiddleware({"pay": True}),
        )
        agent = agent_of(world, tools, [approval], response_format=ToolStrategy(Cart))
        return (await talk(world, agent))["structured_response"].prompts

    assert compare(program, turns([*calls_of("pay gold"), Call("Cart", {"prompts": 1})]), answer=only_tea).result == 1


def test_an_agent_in_a_tool_with_an_approval(compare):
    async def program(world):
        tools = [effect_tool(world, "mail"), effect_tool(world, "pay")]
        clerk = agent_of(world, tools, [mw.HumanInTheLoopMiddleware({"pay": True})], system_prompt="clerk")

        async def delegate() -> str:
            """Delegates."""
            return last_text(await clerk.ainvoke(asking()))

        return last_text(await talk(world, agent_of(world, [delegate])))

    models = {"clerk": turns(Call("mail"), Call("pay"), echo), "": turns(Call("delegate"), echo)}
    assert compare(program, lambda request: models[request.system](request)).result == "mail | pay"


@dataclass
class Cart:
    items: list = field(default_factory=list)
    prompts: int = 0


@pytest.mark.parametrize("is_declared", [True, False])
def test_a_context_that_tools_and_prompts_change(compare, is_declared):
    async def program(world):
        def add(runtime: ToolRuntime[Cart]) -> str:
            """Adds."""
            runtime.context.items.append("tea")
            return "added"

        def order(runtime: ToolRuntime[Cart]) -> str:
            """Orders."""
            return str(runtime.context.items)

        @mw.dynamic_prompt
        def count(request):
            request.runtime.context.prompts += 1
            return str(request.runtime.context.prompts)

        middleware = [count, mw.HumanInTheLoopMiddleware({"order": True})]
        agent = agent_of(world, [add, order], middleware, context_schema=Cart, state=is_declared or None)
        return last_text(await talk(world, agent, context=(cart := Cart()))), cart

    seen = compare(program, turns(Call("add"), Call("order"), echo), stops="" if is_declared else "state=")
    assert not is_declared or seen.result == ("added | ['tea']", Cart(["tea"], 3))


class Price(BaseModel):
    amount: int

    @field_validator("amount")
    @classmethod
    def in_cents(cls, euros):
        return 100 * euros


class Refund(Price):
    reason: str = Field("", exclude=True)


@pytest.mark.parametrize(
    ("strategy", "model"),
    [
        (ToolStrategy, turns(Call("Refund", {"amount": "all"}), Call("Refund", {"amount": 7, "reason": "late"}))),
        (ProviderStrategy, turns('{"amount": 7, "reason": "late"}')),
    ],
)
def test_a_structured_response_with_a_validator(compare, strategy, model):
    def program(world):
        return agent_of(world, response_format=strategy(Refund)).invoke(asking())["structured_response"]

    assert vars(compare(program, model).result) == {"amount": 700, "reason": "late"}


class Tier(enum.Enum):
    GOLD = 1


class Account(AgentState):
    account: NotRequired[dict]


def test_a_command_an_artifact_and_a_direct_return(compare):
    def log_in(runtime: ToolRuntime) -> Command:
        """Logs in."""
        message = ToolMessage("ok", tool_call_id=runtime.tool_call_id)
        return Command(update={"account": {Tier.GOLD: Decimal("1.10")}, "messages": [message]})

    @tool(response_format="content_and_artifact", return_direct=True)
    def export(runtime: ToolRuntime):
        """Exports."""
        return repr(runtime.state["account"]), Price(amount=1)

    def program(world):
        last = agent_of(world, [log_in, export], state_schema=Account).invoke(asking())["messages"][-1]
        return last.content, last.artifact.amount

    assert compare(program, turns(Call("log_in"), Call("export"))).result == ("{<Tier.GOLD: 1>: Decimal('1.10')}", 100)


def test_an_artifact_with_an_excluded_field_fails_the_task(compare):
    @tool(response_format="content_and_artifact")
    def export():
        """Exports."""
        return "ok", Refund(amount=0, reason="secret")

    def program(world):
        create_agent(chat(world), [export], middleware=durable(types=[Refund])).invoke(asking())

    compare(program, turns(Call("export"), echo), stops="only as JSON")


def test_a_large_photo(compare):
    def photo() -> list:
        """Takes a photo."""
        return [{"type": "image", "base64": "A" * 4_700_000, "mime_type": "image/png"}]

    def program(world):
        return len(agent_of(world, [photo]).invoke(asking())["messages"][2].content[0]["base64"])

    assert compare(program, turns(Call("photo"), "Nice.")).result == 4_700_000


@pytest.mark.short
def test_a_guardrail_that_would_change_its_mind(compare):
    async def program(world):
        @mw.before_agent(can_jump_to=["end"])
        def guard(state, runtime):
            if not world.store.get("is_released"):
                return {"messages": [AIMessage("Frozen.")], "jump_to": "end"}
            return None

        state = await agent_of(world, [effect_tool(world, "mail")], [guard]).ainvoke(asking())
        world.store["is_released"] = True
        await suspend(world)
        return last_text(state)

    assert compare(program, MAILING).result == "Frozen."


def test_a_guardrail_that_asks_a_model_and_edits_the_answer_in_place(compare):
    def program(world):
        @mw.after_agent
        def censor(state, runtime):
            state["messages"][-1].content = chat(world, "judge").invoke("Safe?").content

        return last_text(agent_of(world, middleware=[censor]).invoke(asking()))

    assert compare(program, lambda request: request.model).result == "judge"


def test_middleware_that_trims_the_history_and_counts(compare):
    class Trimming(mw.AgentMiddleware):
        count = 0

        def before_model(self, state, runtime):
            self.count += 1
            return {"messages": [RemoveMessage(REMOVE_ALL_MESSAGES), *state["messages"][-2:]]}

    async def program(world):
        state = await agent_of(world, [effect_tool(world, "mail")], [trimming := Trimming()]).ainvoke(asking())
        return [each.type for each in state["messages"]], trimming.count

    assert compare(program, MAILING).result == (["ai", "tool", "ai"], 2)


def test_middleware_that_changes_itself_inside_a_step_fails_the_task(compare):
    class Cap(mw.AgentMiddleware):
        def __init__(self):
            self.spent = {"mail": 0}

        def wrap_tool_call(self, request, handler):
            self.spent["mail"] += 1
            return handler(request)

    def program(world):
        return last_text(agent_of(world, [effect_tool(world, "mail")], [Cap()]).invoke(asking()))

    compare(program, MAILING, stops="Cap has changed its attribute 'spent'")


def test_an_event_stream_that_lacks_skipped_calls_is_held(compare):
    async def program(world):
        kinds = [each["event"] async for each in agent_of(world).astream_events(asking())]
        await suspend(world)
        return kinds[-1]

    compare(program, echo, stops="is held: `astream_events`")


def test_agents_that_differ_only_in_the_closures_of_their_tools(compare):
    def agent_for(world, customer_id):
        def who() -> str:
            """Names the customer."""
            return customer_id

        return agent_of(world, [who]) | last_text

    async def program(world):
        names = world.store["names"] = world.store.get("names", ["Ann", "Bob"])[::-1]
        texts = await asyncio.gather(*(agent_for(world, each).ainvoke(asking()) for each in names))
        await suspend(world)
        return dict(zip(names, texts))

    assert compare(program, turns(Call("who"), echo)).result == {"Ann": "Ann", "Bob": "Bob"}


@pytest.mark.parametrize("field", ["user_id", "thread_id"])
def test_runs_that_differ_only_in_their_config(compare, field):
    def who(runtime: ToolRuntime) -> str:
        """Names the customer."""
        return runtime.config["configurable"][field]

    async def program(world):
        names = world.store["names"] = world.store.get("names", ["Ann", "Bob"])[::-1]
        configs = [{"configurable": {field: each}} for each in names]
        states = await agent_of(world, [who]).abatch([asking(), asking()], configs)
        await suspend(world)
        return dict(zip(names, map(last_text, states)))

    assert compare(program, turns(Call("who"), echo)).result == {"Ann": "Ann", "Bob": "Bob"}


class Session(AgentState):
    token: NotRequired[Annotated[str, UntrackedValue]]


@pytest.mark.parametrize("target", ["closure", "messages", "context", "token"])
def test_a_hook_whose_effect_is_not_stored(compare, target):
    def program(world):
        @mw.before_agent(state_schema=Session)
        def load(state, runtime):
            lists = {"closure": loaded, "messages": state["messages"], "context": runtime.context.items}
            return lists[target].append(AIMessage("secret", id="1")) if target in lists else {"token": "secret"}

        loaded, cart = [], Cart()
        state = agent_of(world, middleware=[load], context_schema=Cart).invoke(asking(), context=cart)
        return len(loaded) + len(cart.items) + len(state["messages"][2:]) + ("token" in state)

    seen = compare(program, echo)
    assert seen.result == 1
    assert "secret" not in repr(seen.run.steps)


BUILT_IN = {
    "summary": lambda world: mw.SummarizationMiddleware(
        chat(world, "aide"), trigger=("messages", 3), keep=("messages", 2)
    ),
    "redaction": lambda world: mw.PIIMiddleware("email"),
    "to-dos": lambda world: mw.TodoListMiddleware(),
    "model limit": lambda world: mw.ModelCallLimitMiddleware(run_limit=1),
    "tool limit": lambda world: mw.ToolCallLimitMiddleware(run_limit=0),
    "selector": lambda world: mw.LLMToolSelectorMiddleware(model=chat(world, "aide")),
    "emulator": lambda world: mw.LLMToolEmulator(model=chat(world, "aide")),
    "editing": lambda world: mw.ContextEditingMiddleware(edits=[mw.ClearToolUsesEdit(trigger=1, keep=0)]),
}


@pytest.mark.parametrize("name", BUILT_IN)
def test_built_in_middleware(compare, name):
    async def program(world):
        agent = agent_of(world, [effect_tool(world, "mail")], [BUILT_IN[name](world)])
        return [str(each.text) for each in (await agent.ainvoke(asking("ann@example.com")))["messages"]]

    seen = compare(program, lambda request: '{"tools": ["mail"]}' if request.model == "aide" else MAILING(request))
    assert len(seen.result) == 4


def test_a_fallback_model(compare):
    def program(world):
        return last_text(
            agent_of(world, middleware=[mw.ModelFallbackMiddleware(chat(world, "spare"))]).invoke(asking())
        )

    assert compare(program, lambda request: HttpError(503) if request.model == "main" else "Hi.").result == "Hi."


def test_except_clauses_for_a_model_and_a_tool(compare):
    def mail(item: str) -> str:
        """Mails."""
        raise KeyError(item)

    async def program(world):
        with pytest.raises(openai.RateLimitError) as limited:
            await agent_of(world).ainvoke(asking())
        with pytest.raises(KeyError) as unknown:
            await agent_of(world, [mail]).ainvoke(asking("Ann"))
        await suspend(world)
        return limited.value.response.status_code, unknown.value.args

    assert compare(program, lambda each: MAILING(each) if each.tools else HttpError(429)).result == (429, ("Ann",))


def test_a_failed_run_beside_others(compare):
    async def program(world):
        chain = agent_of(world) | last_text
        results = await asyncio.gather(*(chain.ainvoke(asking(each)) for each in "abc"), return_exceptions=True)
        return [each for each in results if not isinstance(each, openai.BadRequestError)]

    assert compare(program, lambda each: HttpError(400) if each.prompt == "b" else each.prompt).result == ["a", "c"]


def test_custom_events_and_a_store_in_memory(compare):
    def save(runtime: ToolRuntime) -> str:
        """Saves."""
        get_stream_writer()("begun")
        runtime.store.put(("users",), "ann", {"likes": "tea"})
        get_store().put(("users",), "bob", {"likes": "milk"})
        runtime.stream_writer({"done": 2})
        return "saved"

    async def program(world):
        agent = agent_of(world, [save], store=(store := InMemoryStore()))
        events = [each async for each in agent.astream(asking(), stream_mode="custom")]
        return events, sorted(each.value["likes"] for each in store.search(("users",)))

    assert compare(program, turns(Call("save"), echo)).result == (["begun", {"done": 2}], ["milk", "tea"])


def test_a_handoff_between_agents_in_a_graph(compare):
    def transfer(runtime: ToolRuntime) -> Command:
        """Transfers."""
        messages = [runtime.state["messages"][-1], ToolMessage("transferred", tool_call_id=runtime.tool_call_id)]
        return Command(graph=Command.PARENT, goto="sales", update={"messages": messages})

    async def program(world):
        graph = (
            StateGraph(MessagesState).add_node("desk", agent_of(world, [transfer])).add_node("sales", agent_of(world))
        )
        return last_text(await graph.add_edge(START, "desk").compile().ainvoke(asking()))

    assert compare(program, turns(Call("transfer"), echo)).result == "transferred"


def test_a_hook_fills_the_context_from_its_own_steps(compare):
    async def program(world):
        @mw.before_agent
        async def fill(state, runtime):
            runtime.context["account"] = last_text(await agent_of(world, name="finder").ainvoke(asking("A-17")))

        context = {"account": None}
        await agent_of(world, middleware=[fill]).ainvoke(asking(), context=context)
        await suspend(world)
        return context

    assert compare(program, echo).result == {"account": "A-17"}
