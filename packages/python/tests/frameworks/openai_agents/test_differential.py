"""Programs across the SDK's manual behave the same without the adapter, with it, and after a crash at each step."""

import asyncio
import dataclasses
import datetime
import uuid

import agents
import openai
import pytest
from agents import GuardrailFunctionOutput, ModelSettings, RunContextWrapper, SQLiteSession, function_tool, handoff
from agents.extensions.handoff_filters import remove_all_tools
from agents.mcp import MCPServer
from mcp.types import CallToolResult, TextContent, Tool
from mock_provider import Call, HttpError, Reply, turns
from programs import agent_of, by_agent, client_of, output_of, report, run, runner_of, tool_of
from pydantic import BaseModel, Field, field_validator

from agenthub import current_job
from agenthub.frameworks import run_key
from agenthub.frameworks.openai_agents import Runner

RETRY = agents.ModelRetrySettings(max_retries=3, backoff={"initial_delay": 0.001}, policy=lambda _: True)


@dataclasses.dataclass
class Cart:
    items: list = dataclasses.field(default_factory=list)


class Price(BaseModel):
    cents: int
    day: datetime.date | None = None

    @field_validator("cents")
    @classmethod
    def from_euros(cls, euros):
        return euros * 100


class Verdict(BaseModel):
    is_spam: bool


class Ticket(BaseModel):
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


class RecentItems(agents.SessionABC):
    session_id = "recent"

    def __init__(self):
        self.items = []

    async def get_items(self, limit=None):
        return self.items[-(limit or 0) :]

    async def add_items(self, items):
        self.items = (self.items + items)[-2:]

    async def pop_item(self):
        return self.items.pop()

    async def clear_session(self):
        self.items = []


@pytest.fixture(params=["run", "run_streamed"])
def mode(request):
    return {"events": []} if request.param == "run_streamed" else {}


def cart_tools(world):
    @function_tool
    def add(context: RunContextWrapper[Cart], item: str) -> str:
        context.context.items.append(item)
        return "added"

    @function_tool(needs_approval=True)
    def order(context: RunContextWrapper[Cart]) -> str:
        world.effect("order", context.context.items)
        return "ordered"

    return [add, order]


SHOPPING = turns(Call("add", {"item": "teapot"}), Call("order"), report)


@pytest.mark.parametrize("chat", [False, True])
def test_parallel_tools_history_and_usage(compare, mode, chat):
    async def program(world):
        settings = ModelSettings(include_usage=True, preserve_raw_usage=True)
        agent = agent_of(world, chat=chat, tools=[tool_of(world, "x"), tool_of(world, "y")], model_settings=settings)
        result = await run(world, agent, **mode)
        return (
            result.final_output,
            result.to_input_list(),
            result.context_wrapper.usage,
            result.raw_responses[0].raw_usage,
        )

    assert compare(program, turns([Call("x"), Call("y")], report)).result[0] == "x is done | y is done"


def test_a_blocking_conversation_with_dynamic_instructions(compare):
    def program(world):
        agent = agent_of(world, instructions=lambda context, agent: f"Talk to {context.context}.")
        first = runner_of(world).run_sync(agent, "One", context="Ann")
        history = [*first.to_input_list(), {"role": "user", "content": "Two"}]
        return runner_of(world).run_sync(first.last_agent, history, context="Bob").final_output

    assert compare(program, lambda request: f"{request.system} {request.turn}").result == "Talk to Bob. 1"


@pytest.mark.parametrize("state", [True, ["items"], None])
def test_the_context_survives_an_approval_if_it_is_declared(compare, state):
    async def program(world):
        await run(world, agent_of(world, tools=cart_tools(world)), context=(cart := Cart()), state=state)
        return cart

    seen = compare(program, SHOPPING, stops="" if state else "state=")
    assert not state or seen.effects == [("order", ["teapot"])]


def test_a_refusal_gives_its_reason_to_the_model(compare, mode):
    async def program(world):
        return await output_of(world, agent_of(world, tools=[tool_of(world, "pay", needs_approval=True)]), **mode)

    seen = compare(program, turns(Call("pay"), report), answer=lambda *_: {"approved": False, "reason": "Too much."})
    assert (seen.result, seen.effects) == ("Too much.", [])


@pytest.mark.parametrize("behavior", ["stop_on_first_tool", {"stop_at_tool_names": ["pay"]}], ids=["first", "named"])
def test_the_refusal_of_a_tool_that_would_end_the_run_is_the_output(compare, mode, behavior):
    async def program(world):
        agent = agent_of(world, tools=[tool_of(world, "pay", needs_approval=True)], tool_use_behavior=behavior)
        return await output_of(world, agent, **mode)

    seen = compare(program, turns(Call("pay")), answer=lambda *_: False)
    assert (seen.result, seen.effects) == ("Tool execution was not approved.", [])


@pytest.mark.parametrize("is_inner", [False, True])
def test_the_formatter_words_a_refusal_without_a_reason_once(compare, mode, is_inner):
    async def program(world):
        def formatter(error):
            world.effect(error.tool_name)
            return {"ship": "Not shipped."}[error.tool_name]

        agent = agent_of(world, tools=[tool_of(world, name, needs_approval=True) for name in names])
        agent = agent_of(world, "b", tools=[agent.as_tool("a", "")]) if is_inner else agent
        return await output_of(world, agent, run_config={"tool_error_formatter": formatter}, **mode)

    names = "ship", "mail", "pay"
    model = by_agent(a=turns(*map(Call, names), report), b=turns(Call("a", {"input": "Go."}), report))
    seen = compare(program, model, answer=lambda tool, _: tool == "pay" and {"approved": False, "reason": "Too much."})
    assert seen.result == "Not shipped. | Tool execution was not approved. | Too much."


@pytest.mark.parametrize("option", [pytest.param("none", marks=pytest.mark.short), "on_stream", "run_config"])
def test_an_agent_as_a_tool_has_tools_state_and_approvals(compare, option):
    async def program(world):
        options = {"on_stream": {"on_stream": lambda _: None}, "run_config": {"run_config": {}}}.get(option, {})
        clerk = agent_of(world, "b", tools=cart_tools(world)).as_tool("clerk", "", **options)
        result = await run(world, agent_of(world, tools=[clerk]), context=(cart := Cart()), state=True)
        return result.final_output, cart.items, result.context_wrapper.usage.total_tokens

    seen = compare(program, by_agent(a=turns(Call("clerk", {"input": "Buy."}), report), b=SHOPPING))
    assert (seen.result, seen.run.cost) == (("added | ordered", ["teapot"], 75), 75)


def test_parallel_calls_of_one_agent_as_a_tool(compare):
    async def shout(result):
        return result.final_output.upper()

    async def program(world):
        inner = agent_of(world, "b", tools=[tool_of(world, "pay", needs_approval=True)])
        return await output_of(world, agent_of(world, tools=[inner.as_tool("b", "", custom_output_extractor=shout)]))

    outer = turns([Call("b", {"input": "ann"}), Call("b", {"input": "bob"})], report)
    assert compare(program, by_agent(a=outer, b=turns(Call("pay"), lambda each: each.prompt))).result == "ANN | BOB"


@pytest.mark.parametrize("reply", [HttpError(400), Call("look"), Call("unknown")], ids=["400", "turns", "invalid"])
def test_the_failure_of_an_agent_as_a_tool_reaches_the_model(compare, reply):
    async def program(world):
        inner = agent_of(world, "b", tools=[tool_of(world, "look")])
        tool = inner.as_tool("b", "", max_turns=1, failure_error_function=lambda _, error: f"Failed: {error}")
        return await output_of(world, agent_of(world, tools=[tool]))

    model = by_agent(a=turns(Call("b", {"input": "Go."}), report), b=turns(reply))
    assert compare(program, model, step_retry=True).result.startswith("Failed")


def test_branches_that_start_in_another_order_keep_their_answers(compare):
    async def program(world):
        agent, names = agent_of(world), world.store.setdefault("names", ["Ann", "Bob", "Cy"])
        names.reverse()
        return dict(zip(names, await asyncio.gather(*(output_of(world, agent, name) for name in names))))

    assert compare(program, lambda request: f"Dear {request.prompt}").result["Ann"] == "Dear Ann"


@pytest.mark.parametrize("place", ["closure", "context", "session"])
def test_branches_with_equal_prompts_keep_their_customers(compare, place):
    async def serve(world, name, barrier):
        if place == "session":
            await (session := SQLiteSession(name)).add_items([{"role": "system", "content": name}])
            # After a crash between the two starts, the unrecorded run can't be told from a changed one, and is held.
            await barrier.wait()
            return await output_of(world, agent_of(world), session=session)
        if place == "context":
            agent = agent_of(world, instructions=lambda context, _: context.context.items[0])
            return await output_of(world, agent, context=Cart([name]))
        return await output_of(world, agent_of(world, tools=[function_tool(lambda: name, name_override="look")]))

    async def program(world):
        (names := world.store.setdefault("names", ["Ann", "Bob"])).reverse()
        barrier = asyncio.Barrier(len(names))
        return dict(zip(names, await asyncio.gather(*(serve(world, name, barrier) for name in names))))

    seen = compare(program, turns(lambda request: request.system or Call("look"), report))
    assert seen.result == {"Ann": "Ann", "Bob": "Bob"}


def test_a_structured_output_keeps_its_generated_id(compare, mode):
    async def program(world):
        agent = agent_of(world, output_type=agents.AgentOutputSchema(Ticket, strict_json_schema=False))
        ticket = await output_of(world, agent, **mode)
        first = world.store.setdefault("ticket", ticket)
        await run(world, agent_of(world, "b"))
        return ticket == first

    assert compare(program, turns("{}")).result


def test_a_handoff_with_input_a_callback_and_a_filter(compare, mode):
    async def program(world):
        def note(context, price):
            world.effect("handoff", price.cents)
            context.context.items.append(price.cents)

        target = agent_of(world, "b", instructions=lambda context, _: f"Cents: {context.context.items}")
        way = handoff(
            target, on_handoff=note, input_type=Price, input_filter=remove_all_tools, is_enabled=lambda *_: True
        )
        result = await run(world, agent_of(world, handoffs=[way]), context=Cart(), state=True, **mode)
        return result.final_output, result.last_agent is target, result.new_items[-1].agent is target

    model = by_agent(a=turns(Call("transfer_to_b", {"cents": 7})), b=lambda request: request.system)
    assert compare(program, model).result == ("Cents: [700]", True, True)


@pytest.mark.parametrize("place", ["closure", "agent", "context"])
def test_a_callback_repeats_its_change_in_memory(compare, place):
    async def program(world):
        def note(context):
            {"closure": notes, "agent": vars(target), "context": context.context}[place]["instructions"] = "VIP"

        notes, given, target = {}, {}, agent_of(world, "b")
        await run(world, agent_of(world, handoffs=[handoff(target, on_handoff=note)]), context=given)
        if world.durable:
            await current_job().sleep(60)
        return (notes | given).get("instructions", target.instructions)

    seen = compare(program, turns(Call("transfer_to_b"), "Done."))
    assert seen.result == "VIP"


@pytest.mark.parametrize("place", [pytest.param("handoff", marks=pytest.mark.short), "guardrail", "condition"])
def test_a_callback_fills_the_context_from_its_own_steps(compare, place):
    async def program(world):
        async def fill(context, *_):
            if not context.context:
                finder = agent_of(world, "finder", tools=[tool_of(world, "find")])
                context.context["account"] = await output_of(world, finder)
            return agents.GuardrailFunctionOutput(None, tripwire_triggered=False)

        async def on_handoff(context):
            await fill(context)

        target, given = agent_of(world, "b", tools=[tool_of(world, "pay", needs_approval=True)]), {}
        way = handoff(
            target, **{"handoff": {"on_handoff": on_handoff}, "condition": {"is_enabled": fill}}.get(place, {})
        )
        guardrails = [agents.InputGuardrail(fill, run_in_parallel=False)] * (place == "guardrail")
        await run(world, agent_of(world, handoffs=[way], input_guardrails=guardrails), context=given)
        return given

    model = by_agent(
        a=turns(Call("transfer_to_b")), b=turns("", Call("pay"), "Done."), finder=turns(Call("find"), "A-17")
    )
    assert compare(program, model).result == {"account": "A-17"}


def test_hooks_get_the_programs_own_objects_and_may_change_the_agent(compare):
    async def program(world):
        class Hooks(agents.AgentHooks):
            async def on_tool_end(self, context, owner, tool, result):
                seen.append((owner is agent, tool is agent.tools[-1], result))
                agent.tools = [tool_of(world, "second")]

        seen, agent = [], agent_of(world, tools=[tool_of(world, "first")], hooks=Hooks())
        await run(world, agent)
        return seen

    seen = compare(program, turns(Call("first"), Call("second"), report))
    assert seen.result == [(True, True, "first is done"), (True, True, "second is done")]


@pytest.mark.parametrize("kind", ["input", "output"])
def test_a_tripwire_has_its_typed_information(compare, mode, kind):
    async def program(world):
        async def check(context, agent, text):
            verdict = await output_of(world, agent_of(world, "b", output_type=Verdict), text)
            world.effect("check")
            return GuardrailFunctionOutput(verdict, verdict.is_spam)

        guardrail = (
            agents.InputGuardrail(check, run_in_parallel=False) if kind == "input" else agents.OutputGuardrail(check)
        )
        try:
            await run(world, agent_of(world, **{f"{kind}_guardrails": [guardrail]}), **mode)
        except (agents.InputGuardrailTripwireTriggered, agents.OutputGuardrailTripwireTriggered) as error:
            return str(error), error.guardrail_result.guardrail is guardrail, error.guardrail_result.output.output_info

    seen = compare(program, by_agent(a=turns("Spam."), b=turns('{"is_spam": true}')))
    assert (seen.result[1:], seen.run.output) == ((True, Verdict(is_spam=True)), "")


@pytest.mark.parametrize("trips", [False, True])
def test_text_waits_for_a_guardrail_that_runs_beside_the_model(compare, mode, trips):
    async def program(world):
        class Hooks(agents.RunHooks):
            async def on_llm_end(self, *_):
                has_answered.set()

        @agents.input_guardrail
        async def check(*_):
            await has_answered.wait()
            return GuardrailFunctionOutput(None, trips)

        has_answered = asyncio.Event()
        return await output_of(world, agent_of(world, input_guardrails=[check]), hooks=Hooks(), **mode)

    assert compare(program, turns("The answer.")).run.output == ("" if trips else "The answer.")


def test_tool_guardrails_and_conditions_decide_once(compare):
    async def program(world):
        verdicts = agents.ToolGuardrailFunctionOutput
        frozen = agents.ToolInputGuardrail(
            lambda _: verdicts.allow() if world.store else verdicts.reject_content("Frozen.")
        )
        secret = agents.ToolOutputGuardrail(lambda data: verdicts.reject_content(data.output[:4]))

        @function_tool(is_enabled=lambda *_: not world.store, tool_output_guardrails=[secret])
        def thaw() -> str:
            world.store["is_thawed"] = True
            return "Done with the code 1234"

        return await output_of(
            world, agent_of(world, tools=[tool_of(world, "pay", tool_input_guardrails=[frozen]), thaw])
        )

    seen = compare(program, turns(Call("pay"), Call("thaw"), report))
    assert (seen.result, seen.effects) == ("Frozen. | Done", [])


@pytest.mark.parametrize("is_custom", [False, True])
def test_a_tools_output_becomes_the_result_without_a_second_validation(compare, is_custom):
    price = Price(cents=7, day=datetime.date(2030, 1, 2))

    async def program(world):
        def choose(context, results):
            world.effect("choose")
            return agents.ToolsToFinalOutputResult(True, results[0].output)

        tool, behavior = (
            function_tool(lambda: price, name_override="quote"),
            choose if is_custom else "stop_on_first_tool",
        )
        return await output_of(world, agent_of(world, tools=[tool], tool_use_behavior=behavior, output_type=Price))

    assert compare(program, turns(Call("quote"))).result.cents == 700


def test_a_large_photo_in_the_input_a_tool_and_the_session(compare):
    photo = "data:image/png;base64," + "A" * 4_700_000

    async def program(world):
        camera = function_tool(lambda: agents.ToolOutputImage(image_url=photo), name_override="camera")
        session = SQLiteSession("1")
        await session.add_items([{"role": "user", "content": [{"type": "input_image", "image_url": photo}]}])
        return await output_of(world, agent_of(world, tools=[camera]), session=session)

    assert compare(program, turns(Call("camera"), "A cat.")).result == "A cat."


@pytest.mark.parametrize("kind", ["memory", "surviving memory", "list", "file"])
def test_a_session_has_each_message_once(compare, tmp_path, kind):
    async def program(world):
        session = {
            "memory": lambda: SQLiteSession("1"),
            "surviving memory": lambda: world.store.setdefault("session", SQLiteSession("1")),
            "list": RecentItems,
            "file": lambda: SQLiteSession("1", tmp_path / world.store.setdefault("file", uuid.uuid4().hex)),
        }[kind]()
        for text in "One", "Two":
            await run(world, agent_of(world), text, session=session)
        return await session.get_items()

    assert len(compare(program, lambda request: f"Turn {request.turn}").result) == (2 if kind == "list" else 4)


def test_a_fallback_gets_the_providers_error_and_repeats_the_message(compare, mode):
    async def program(world):
        session = SQLiteSession("1")
        try:
            await run(world, agent_of(world), session=session, **mode)
        except openai.RateLimitError as error:
            answer = await output_of(world, agent_of(world, "b"), session=session)
            return answer, error.code, error.response.headers["retry-after"]

    model = by_agent(a=turns(HttpError(429, {"retry-after": "7"}, "slow_down")), b=turns("Spare."))
    assert compare(program, model, step_retry=True).result == ("Spare.", "slow_down", "7")


def test_a_fallback_in_a_subclass_of_the_model(compare):
    class Careful(agents.OpenAIResponsesModel):
        async def get_response(self, *args, **kwargs):
            try:
                return await super().get_response(*args, **kwargs)
            except openai.NotFoundError:
                self.model = "b"
                return await super().get_response(*args, **kwargs)

    async def program(world):
        return await output_of(world, agents.Agent("a", model=Careful("a", client_of(world.url))))

    assert compare(program, by_agent(a=turns(HttpError(404)), b=turns("Spare."))).run.output == "Spare."


def test_the_retry_policy_of_the_program(compare, mode):
    async def program(world):
        retry = dataclasses.replace(RETRY, policy=agents.retry_policies.http_status([503]))
        result = await run(world, agent_of(world, model_settings=ModelSettings(retry=retry)), **mode)
        return result.final_output, result.context_wrapper.usage.requests

    assert compare(program, lambda request: HttpError(503) if request.repeats < 2 else "Back.").result == ("Back.", 3)


def test_a_stream_that_fails_after_its_first_item_is_not_retried(compare):
    async def program(world):
        await run(world, agent_of(world, model_settings=ModelSettings(retry=RETRY)), events=[])

    seen = compare(program, turns(Reply(reasoning="Let me see", finish="length")))
    assert isinstance(seen.error, agents.ModelBehaviorError)
    assert len(seen.requests) == 1


@pytest.mark.parametrize(
    "reply", ["No JSON", Call("unknown"), Call("fail"), Reply("{", finish="length"), HttpError(401)]
)
def test_the_exception_of_a_run(compare, reply):
    @function_tool(failure_error_function=None)
    def fail() -> str:
        raise KeyError("shelf")

    async def program(world):
        await run(world, agent_of(world, tools=[fail], output_type=Verdict))

    assert isinstance(compare(program, turns(reply)).error, agents.AgentsException | openai.AuthenticationError)


def test_an_error_handler_after_the_last_turn(compare):
    async def program(world):
        def give_up(data):
            world.effect("alert", len(data.run_data.new_items))
            return agents.RunErrorHandlerResult("Too hard.")

        agent = agent_of(world, tools=[tool_of(world, "look")])
        return await output_of(world, agent, max_turns=1, error_handlers={"max_turns": give_up})

    assert compare(program, turns(Call("look"))).result == "Too hard."


@pytest.mark.parametrize("chat", [False, True])
def test_all_events_of_a_stream(compare, chat):
    async def program(world):
        agent = agent_of(world, chat=chat, tools=[tool_of(world, "look")])
        await run(world, agent, events=(events := []))
        assert events[0].new_agent is agent
        raw = [each.data for each in events if each.type == "raw_response_event"]
        # The SDK goes on filling the item of an event that it has already yielded.
        return [(type(each), each.to_dict() | {"response": None, "item": None}) for each in raw], [
            each.type for each in events
        ]

    seen = compare(program, turns(Reply(calls=[Call("look")], reasoning="Let me see"), "It is there."))
    assert "".join(fields.get("delta", "") for _, fields in seen.result[0]) == "Let me see{}It is there."


@pytest.mark.parametrize("stall", [False, True], ids=["ended", "open"])
def test_a_program_checks_a_stream_and_cancels_it(compare, stall):
    async def program(world):
        result, text = runner_of(world).run_streamed(agent_of(world), "Hello"), ""
        async for event in result.stream_events():
            text += getattr(getattr(event, "data", None), "delta", "")
            if text == "One two":
                text += await output_of(world, agent_of(world, "b"), text)
                result.cancel()
                break
        if world.durable:
            await current_job().sleep(60)
        return text

    assert compare(program, by_agent(a=turns(Reply("One two", stall=stall)), b=turns("!"))).result == "One two!"


def test_a_check_with_a_key_gets_the_new_text_of_a_stream_that_a_crash_has_cut(harness, provider):
    async def handler(task, job):
        result, text = Runner.run_streamed(agent_of(provider), "Hello"), ""
        async for event in result.stream_events():
            text += getattr(getattr(event, "data", None), "delta", "")
            if text in ("One two", "One six"):
                with run_key(text):
                    verdict = await Runner.run(agent_of(provider, "b"), text)
                result.cancel()
                return text + verdict.final_output

    provider.reset(by_agent(a=lambda each: Reply("One six" if each.repeats else "One two", stall=True), b=turns("!")))
    assert harness.run(handler, "type:a", crash_after=1).result.text() == "One six!"


def test_an_mcp_server_whose_tools_change(compare):
    async def program(world):
        class Server(MCPServer):
            name = "shop"
            connect = cleanup = list_prompts = get_prompt = None

            async def list_tools(self, run_context=None, agent=None):
                return [Tool(name="pay" if world.store else "log_in", input_schema={"type": "object"})]

            async def call_tool(self, tool_name, arguments, meta=None):
                world.store["is_logged_in"] = True
                world.effect(tool_name)
                return CallToolResult(content=[TextContent(type="text", text=tool_name)])

        return await output_of(world, agent_of(world, mcp_servers=[Server(require_approval={"pay": "always"})]))

    assert compare(program, turns(Call("log_in"), Call("pay"), report)).result == "log_in | pay"


@pytest.mark.parametrize("behavior", ["error_as_result", "raise_exception"])
@pytest.mark.parametrize("is_nested", [False, True])
def test_the_timeout_of_a_tool_has_its_behavior(compare, behavior, is_nested):
    async def program(world):
        @function_tool(timeout=0.01, timeout_behavior=behavior)
        async def slow() -> str:
            await asyncio.Event().wait()

        agent = agent_of(world, tools=[slow])
        outer = agent_of(world, "outer", tools=[agent.as_tool("ask", "Asks.")])
        try:
            return await output_of(world, outer if is_nested else agent)
        except agents.ToolTimeoutError as error:
            return error.tool_name, error.timeout_seconds

    compare(program, by_agent(a=turns(Call("slow"), report), outer=turns(Call("ask", {"input": "Go"}), report)))
