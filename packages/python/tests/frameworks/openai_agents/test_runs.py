"""Several agents, several runs, and sessions."""

import asyncio
import contextlib

import agents
import pytest
from agents import Agent, RunConfig, SQLiteSession, function_tool, handoff
from agents.testing import ModelStep, ScriptedModel
from scripts import TOKENS, amounts, call, model_of, outputs_seen, refund_tool, reply
from waiting import TIMEOUT_S

from agenthub import RetryLater, current_job
from agenthub.frameworks.openai_agents import Runner

INPUT_QUEUE = getattr(agents, "RunInputQueue", object)()
PERSISTENT = {"experimental": {"persistent": {"deadline": "24h"}}}


def echo_model(calls):
    """Repeats the user's message. The answer to "first" waits for the one to "second"."""
    second = asyncio.Event()

    async def respond(request):
        text = request.input[0]["content"]
        if text == "first":
            await second.wait()
        second.set()
        return reply(text)

    return ScriptedModel([ModelStep.respond(respond)] * calls)


@pytest.mark.parametrize("target", [lambda agent: agent, handoff], ids=["agent", "handoff"])
def test_cyclic_handoffs_are_recorded_with_an_approval_in_each_agent(run, handler_of, target):
    refund, refunds = refund_tool(needs_approval=True)
    first = Agent("a", model=model_of(call("transfer_to_b"), call("refund", "2", euros=2), "A."), tools=[refund])
    second = Agent("b", model=model_of(call("refund", "1", euros=1), ["B. ", call("transfer_to_a")]), tools=[refund])
    first.handoffs, second.handoffs = [target(second)], [target(first)]
    stream = run(handler_of(first), True, True)
    assert (stream.output, stream.text(), stream.cost, amounts(refunds)) == ("A.", "B. A.", 5 * TOKENS, [1, 2])


def test_a_conversation_continues_with_the_last_agent_and_may_repeat_the_id_of_a_call(run):
    refund, refunds = refund_tool(needs_approval=True)
    model = model_of(call("refund", "call_0", euros=4), "One. ", call("refund", "call_0", euros=4), "Two.")

    async def handler():
        result = await Runner.run(Agent("a", model=model, tools=[refund]), "Hello")
        await Runner.run(result.last_agent, "Again")

    stream = run(handler, True, True)
    assert [each["toolCallId"] for each in stream.questions] == ["a/call_0", "a#2/call_0"]
    assert stream.text() == "One. Two."
    assert stream.cost == 4 * TOKENS
    assert len(set(refunds)) == 2


def test_concurrent_tasks_share_an_agent(hub, mailbox):
    agent = Agent("a", model=echo_model(2))

    async def main():
        async def handler(task, job):
            return (await Runner.run(agent, task.text())).final_output

        hub.work(mailbox, handler, concurrency=2)
        async with asyncio.timeout(TIMEOUT_S):
            return await asyncio.gather(*(hub.request(mailbox, text) for text in ("first", "second")))

    assert [result.text() for result in asyncio.run(main())] == ["first", "second"]


def test_an_approval_stays_valid_while_another_run_approves_a_call_of_the_same_agent(run):
    class Interleaving(Agent):
        async def get_all_tools(self, run_context):
            # The SDK lists the tools between an approval and its call.
            if run_context.context == "first" and run_context.usage.requests and not others:
                others.append(True)
                await Runner.run(agent, "second")
            return await super().get_all_tools(run_context)

    async def handler():
        others.clear()
        return (await Runner.run(agent, "first", context="first")).final_output

    refund, refunds = refund_tool(needs_approval=True)
    model = model_of(call("refund", "1", euros=1), call("refund", "2", euros=2), "Second.", "First.")
    agent, others = Interleaving("a", model=model, tools=[refund]), []
    stream = run(handler, True, True, True)
    assert len(stream.questions) == 2
    assert amounts(refunds) == [2, 1]
    assert stream.output == "First."


def test_gathered_runs_of_one_agent_keep_their_answers(run):
    agent = Agent("a", model=echo_model(2))

    async def handler():
        results = await asyncio.gather(Runner.run(agent, "first"), Runner.run(agent, "second"))
        await current_job().ask({}, answer=object)
        return [result.final_output for result in results]

    assert run(handler, "").result.json() == ["first", "second"]


@pytest.mark.parametrize("handler_of", ["run", "run_streamed"], indirect=True)
def test_concurrent_agents_each_get_their_approval(run, handler_of):
    refund, refunds = refund_tool(needs_approval=True)
    look, looks = refund_tool(name_override="look")
    first = Agent("a", model=model_of(call("refund", euros=1), "A."), tools=[refund])
    turns = *(call("look", str(euros), euros=euros) for euros in range(3)), call("refund", euros=2), "B."
    second = Agent("b", model=model_of(*turns), tools=[look, refund])

    async def handler():
        return await asyncio.gather(handler_of(first)(), handler_of(second)())

    stream = run(handler, True, True, max_attempts=1)
    assert (stream.result.json(), stream.cost) == (["A.", "B."], 7 * TOKENS)
    assert (sorted(amounts(refunds)), amounts(looks)) == ([1, 2], [0, 1, 2])


@pytest.mark.parametrize("separation", [None, "names", "steps"])
def test_branches_that_run_the_same_agent_keep_their_answers(run, separation):
    agent = Agent("a", model=echo_model(2))

    async def branch(text):
        return (await Runner.run(agent.clone(name=text) if separation == "names" else agent, text)).final_output

    async def start(text):
        return await (
            current_job().step("branch", lambda: branch(text), key=text) if separation == "steps" else branch(text)
        )

    async def handler():
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(start(text)) for text in ("first", "second")]
        return " ".join(task.result() for task in tasks)

    assert run(handler).output == "first second"


def test_an_agent_as_a_tool_is_recorded_with_its_tokens_and_without_its_text(run, handler_of):
    inner = Agent("b", model=model_of("Inner."))
    model = model_of(call("b", input="Why?"), ConnectionError(), "Done.")
    totals = []

    class Hooks(agents.RunHooks):
        async def on_agent_end(self, context, agent, output):
            totals.append(context.usage.total_tokens)

    stream = run(handler_of(Agent("a", model=model, tools=[inner.as_tool("b", "")]), hooks=Hooks()))
    assert stream.steps == ["model a/1", "model a/b/1", "tool:b a/b", "model a/2"]
    assert stream.text() == "Done."
    assert outputs_seen(model) == ["Inner."]
    assert stream.cost == 3 * TOKENS
    assert totals == [3 * TOKENS]


def test_an_agent_as_a_tool_asks_for_an_approval(run, handler_of):
    refund, refunds = refund_tool(needs_approval=True)
    tool = Agent("b", model=model_of(call("refund", euros=4), "Paid."), tools=[refund]).as_tool("b", "")
    stream = run(handler_of(Agent("a", model=model_of(call("b", input="Pay."), "Done."), tools=[tool])), True)
    assert stream.output == "Done."
    assert stream.questions[0]["toolCallId"] == "a/b/refund"
    assert amounts(refunds) == [4]


def test_an_agent_in_a_function_tool_continues_after_its_finished_calls(run):
    refund, refunds = refund_tool()
    inner_model = model_of(call("refund", "1", euros=1), call("refund", "2", euros=2), RetryLater(0.001), "Inner.")

    @function_tool
    async def consult() -> str:
        return (await Runner.run(Agent("b", model=inner_model, tools=[refund]), "Pay.")).final_output

    async def handler():
        await Runner.run(Agent("a", model=model, tools=[consult]), "Hello")

    model = model_of(call("consult"), "Done.")
    stream = run(handler)
    assert stream.text() == "Done."
    assert outputs_seen(model) == ["Inner."]
    assert amounts(refunds) == [1, 2]
    assert refunds[0][1] != refunds[1][1]


def test_a_session_ends_with_the_items_of_an_undisturbed_run(run, handler_of):
    def agent_of(model, **options):
        return Agent("a", model=model, tools=[function_tool(lambda: "paid", name_override="pay", **options)])

    earlier = [{"role": "user", "content": "Earlier"}, {"role": "assistant", "content": "Yes."}]
    undisturbed, session = SQLiteSession("1"), SQLiteSession("2")
    for each in undisturbed, session:
        asyncio.run(each.add_items(earlier))
    expected, model = model_of(call("pay"), "Done."), model_of(call("pay"), ConnectionError(), "Done.")
    asyncio.run(Runner.run(agent_of(expected), "Hello", session=undisturbed))

    assert run(handler_of(agent_of(model, needs_approval=True), session=session), True).output == "Done."
    assert asyncio.run(session.get_items()) == asyncio.run(undisturbed.get_items())
    assert model.last_call.input == expected.last_call.input


def test_a_write_to_a_session_that_was_cut_off_is_not_repeated(run, handler_of):
    class Session(SQLiteSession):
        async def add_items(self, items):
            await super().add_items(items)
            raise RetryLater(0.001)

    session = Session("1")
    assert run(handler_of(Agent("a", model=model_of("Hi.")), session=session)).output == "Hi."
    assert [item["role"] for item in asyncio.run(session.get_items())] == ["user", "assistant"]


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        ({"input": agents.RunState(agents.RunContextWrapper(None), "Hello", Agent("a"))}, "pass the messages"),
        pytest.param({"run_config": {"input_queue": INPUT_QUEUE}}, "pass the messages", marks=pytest.mark.recent),
        ({"starting_agent": Agent("a", model=model_of(), tools=[agents.ComputerTool(object)])}, "ComputerTool"),
        ({"run_config": RunConfig(sandbox={})}, "a sandbox"),
        ({"run_config": {"model_settings": {"reasoning": PERSISTENT}}}, "persistent reasoning"),
        ({"session": agents.OpenAIResponsesCompactionSession("1", SQLiteSession("1"))}, "the underlying session"),
    ],
)
def test_what_cannot_be_recorded_fails_the_task_even_if_the_error_is_caught(run, options, advice):
    async def handler():
        with contextlib.suppress(Exception):
            await Runner.run(**{"starting_agent": Agent("a", model=model_of()), "input": "Hello"} | options)

    assert advice in run(handler).output
