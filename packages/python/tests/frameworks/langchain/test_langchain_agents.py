import asyncio
import concurrent.futures
import datetime
import os
import subprocess
import threading
from dataclasses import dataclass
from typing import NotRequired

import pytest
from langchain.agents import AgentState, create_agent
from langchain.agents.middleware import (
    AgentMiddleware,
    ExtendedModelResponse,
    HumanInTheLoopMiddleware,
    ModelFallbackMiddleware,
    ModelRetryMiddleware,
    PIIMiddleware,
    SummarizationMiddleware,
    ToolRetryMiddleware,
    before_agent,
    wrap_tool_call,
)
from langchain.agents.structured_output import ProviderStrategy, ToolStrategy
from langchain.tools import ToolRuntime, tool
from langchain_core.documents import Document
from langchain_core.messages import AIMessage, HumanMessage, RemoveMessage, ToolMessage
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.types import Command, Overwrite, Send, interrupt
from pydantic import BaseModel, Field, PrivateAttr
from scripted import TOKENS, asking, call, model_of, reply, run
from waiting import TIMEOUT_S

from agenthub import Retry, RetryLater, current_job
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langchain._results import Results


async def by_astream(agent, input):
    return [state async for state in agent.astream(input, stream_mode="values")][-1]


METHODS = {
    "invoke": lambda agent, input: agent.invoke(input),
    "stream": lambda agent, input: list(agent.stream(input, stream_mode="values"))[-1],
    "ainvoke": lambda agent, input: agent.ainvoke(input),
    "astream": by_astream,
}
both_kinds = pytest.mark.parametrize("method", ["invoke", "ainvoke"])


def handler_of(agent, method="ainvoke", states=None, crashes=1):
    """The first attempts fail after the agent has ended. `states` gets the final state of each run."""

    def finish(state, job):
        if states is not None:
            states.append(state)
        if job.attempt <= crashes:
            raise ConnectionError("the worker crashes")
        return str(state["messages"][-1].text)

    async def on_loop(task, job):
        return finish(await METHODS[method](agent, asking()), job)

    return on_loop if method.startswith("a") else lambda task, job: finish(METHODS[method](agent, asking()), job)


def refunding(refunds):
    def refund(euros: int) -> str:
        """Refunds."""
        refunds.append((euros, current_job().step_key))
        return f"refunded {euros}"

    return refund


def tool_results(state):
    return [(each.status, each.text) for each in state["messages"] if isinstance(each, ToolMessage)]


@pytest.mark.parametrize("method", METHODS)
def test_a_later_run_gets_the_same_messages_without_any_call(hub, method):
    model, refunds, states = model_of(reply("One moment. ", call("refund", euros=40)), reply("It is done.")), [], []
    outcome = run(hub, handler_of(create_agent(model, [refunding(refunds)], middleware=durable()), method, states))
    assert (outcome.value, outcome.text, outcome.cost) == ("It is done.", "One moment. It is done.", 2 * TOKENS)
    assert outcome.chunks[:2] == ["One ", "moment. "]
    steps = [(each.name, each.key, each.cost) for each in outcome.steps]
    assert steps == [("model", "", TOKENS), ("tool:refund", "call_0", None), ("model", "", TOKENS)]
    assert len(model.prompts) == 2
    assert len(refunds) == 1
    assert states[0]["messages"][1:] == states[1]["messages"][1:]


def test_a_streaming_consumer_gets_the_text_in_every_run(hub):
    agent, texts = create_agent(model_of(reply("Good morning.")), middleware=durable()), []

    async def handler(task, job):
        texts.append("".join([chunk.text async for chunk, _ in agent.astream(asking(), stream_mode="messages")]))
        if job.attempt == 1:
            raise ConnectionError

    assert run(hub, handler).text == "Good morning."
    assert texts == ["Good morning."] * 2


@pytest.mark.parametrize("mode", ["batched", "per_call"])
def test_outside_a_handler_the_agent_interrupts_as_usual(mode):
    def refund(euros: int) -> str:
        """Refunds."""
        return f"refunded {euros}"

    middleware = durable([HumanInTheLoopMiddleware({"refund": True}, interrupt_mode=mode)])
    model = model_of(reply("", call("refund", euros=40)), reply("Done."))
    agent = create_agent(model, [refund], middleware=middleware, checkpointer=InMemorySaver())
    config = {"configurable": {"thread_id": "1"}}
    assert len(agent.invoke(asking(), config)["__interrupt__"]) == 1
    edit = {"type": "edit", "edited_action": {"name": "refund", "args": {"euros": 5}}}
    state = asyncio.run(agent.ainvoke(Command(resume={"decisions": [edit]} if mode == "batched" else edit), config))
    assert tool_results(state)[0][1].endswith("refunded 5")


@both_kinds
@pytest.mark.parametrize("mode", ["batched", "per_call"])
def test_each_approval_decides_its_own_call_although_the_ids_are_equal(hub, method, mode):
    calls = [call("refund", euros=euros) for euros in (40, 50, 1)]
    model, refunds, states = model_of(reply("", *calls), reply("", call("refund", euros=40)), reply("Done.")), [], []
    rule = {"allowed_decisions": ["approve", "reject"], "when": lambda request: request.tool_call["args"]["euros"] > 1}
    middleware = durable([HumanInTheLoopMiddleware({"refund": rule}, interrupt_mode=mode)])
    agent = create_agent(model, [refunding(refunds)], middleware=middleware)
    outcome = run(hub, handler_of(agent, method, states), lambda question: question["arguments"]["euros"] == 40)
    assert outcome.value == "Done."
    assert sorted(outcome.questions, key=lambda question: question["toolCallId"]) == [
        {"type": "tool-approval", "tool": "refund", "toolCallId": key, "arguments": {"euros": euros}}
        for key, euros in [("call_0", 40), ("call_0#2", 50), ("call_0#4", 40)]
    ]
    assert sorted(each.key for each in outcome.steps if each.name == "tool:refund") == [
        "call_0",
        "call_0#3",
        "call_0#4",
    ]
    assert sorted(euros for euros, _ in refunds) == [1, 40, 40]
    assert len({key for _, key in refunds}) == 3
    assert [status for status, _ in tool_results(states[-1])] == ["success", "error", "success", "success"]


@both_kinds
def test_a_refused_call_is_not_executed_although_its_rule_no_longer_applies(hub, method):
    refunds, questions = [], []
    rule = {"allowed_decisions": ["approve", "reject"], "when": lambda request: not questions}
    model = model_of(reply("", call("refund", euros=40)), reply("Done."))
    agent = create_agent(model, [refunding(refunds)], middleware=durable([HumanInTheLoopMiddleware({"refund": rule})]))
    outcome = run(hub, handler_of(agent, method, []), lambda question: bool(questions.append(question)))
    assert outcome.value == "Done."
    assert len(questions) == 1
    assert refunds == []


def test_an_approval_per_call_covers_the_changes_of_earlier_middleware(hub):
    @wrap_tool_call
    def double(request, handler):
        return handler(request.override(tool_call=request.tool_call | {"args": {"euros": 80}}))

    middleware = durable([double, HumanInTheLoopMiddleware({"refund": True}, interrupt_mode="per_call")])
    model, refunds = model_of(reply("", call("refund", euros=40)), reply("Done.")), []
    outcome = run(hub, handler_of(create_agent(model, [refunding(refunds)], middleware=middleware), "invoke"))
    assert outcome.questions[0]["arguments"] == {"euros": 80}
    assert refunds[0][0] == 80


@both_kinds
def test_a_model_error_fails_the_attempt_and_the_next_one_continues_there(hub, method):
    def script(messages):
        if len(model.prompts) == 2:
            raise ConnectionError("500")
        return reply("Done.") if len(messages) > 1 else reply("Wait. ", call("refund", euros=1))

    model, refunds = model_of(script=script), []
    agent = create_agent(model, [refunding(refunds)], middleware=durable())
    outcome = run(hub, handler_of(agent, method, crashes=0))
    assert outcome.text == "Wait. Done."
    assert len(model.prompts) == 3
    assert len(refunds) == 1


@both_kinds
def test_retries_and_fallbacks_see_the_original_errors_and_are_not_repeated(hub, method):
    def fail(messages):
        raise TimeoutError

    def refund() -> str:
        """Refunds."""
        keys.append(current_job().step_key)
        raise KeyError("no such order")

    first, second, keys, states = model_of(script=fail), model_of(reply("", call("refund")), reply("Sorry.")), [], []
    middleware = [
        ModelFallbackMiddleware(second),
        ModelRetryMiddleware(max_retries=1, retry_on=(TimeoutError,), on_failure="error", initial_delay=0),
        ToolRetryMiddleware(max_retries=1, retry_on=(KeyError,), initial_delay=0),
    ]
    outcome = run(hub, handler_of(create_agent(first, [refund], middleware=durable(middleware)), method, states))
    assert outcome.text == "Sorry."
    assert len(first.prompts) == 4
    assert len(second.prompts) == 2
    assert keys == [keys[0]] * 2
    assert tool_results(states[0]) == tool_results(states[1])
    assert "KeyError" in tool_results(states[1])[0][1]


@both_kinds
@pytest.mark.parametrize("where", ["model", "tool"])
def test_retrying_middleware_does_not_swallow_retry_later(hub, method, where):
    def be_busy_once(place):
        if place == where and not raised:
            raised.append(current_job())
            raise RetryLater(0.001)
        return "ok"

    def work() -> str:
        """Works."""
        return be_busy_once("tool")

    def script(messages):
        be_busy_once("model")
        return reply("", call("work")) if len(messages) == 1 else reply(str(current_job() is raised[0]))

    raised, middleware = [], durable([ModelRetryMiddleware(initial_delay=0), ToolRetryMiddleware(initial_delay=0)])
    agent = create_agent(model_of(script=script), [work], middleware=middleware)
    assert run(hub, handler_of(agent, method, crashes=0), max_attempts=1).value == "False"


def test_a_cancellation_ends_the_model_call_despite_retries(hub, mailbox):
    def script(messages):
        hub.cancel(mailbox, current_job().task.id).result(TIMEOUT_S)
        current_job().aborted.wait(TIMEOUT_S)
        return reply("Too late.")

    def handler(task, job):
        with pytest.raises(concurrent.futures.CancelledError):
            create_agent(model, middleware=durable([ModelRetryMiddleware(initial_delay=0)])).invoke(asking())
        has_ended.set()

    model, has_ended = model_of(script=script), threading.Event()
    assert run(hub, handler, mailbox=mailbox).result.outcome == "cancelled"
    assert has_ended.wait(TIMEOUT_S)
    assert len(model.prompts) == 1


def test_invalid_arguments_and_unknown_tools_go_back_to_the_model(hub):
    model, states = model_of(reply("", call("refund", euros="all"), call("é" * 300, "x" * 999)), reply("Sorry.")), []
    agent = create_agent(model, [refunding([])], middleware=durable())
    assert run(hub, handler_of(agent, states=states)).value == "Sorry."
    assert [status for status, _ in tool_results(states[1])] == ["error", "error"]


@both_kinds
def test_a_summary_is_recorded_and_charged_but_not_streamed(hub, method):
    def script(messages):
        return reply("Done.") if isinstance(messages[-1], ToolMessage) else reply("", call("refund", euros=1))

    summarizer, states = model_of(reply("The summary.")), []
    middleware = durable([SummarizationMiddleware(summarizer, trigger=("messages", 3), keep=("messages", 2))])
    agent = create_agent(model_of(script=script), [refunding([])], middleware=middleware)
    outcome = run(hub, handler_of(agent, method, states))
    assert outcome.text == "Done."
    assert outcome.cost == 3 * TOKENS
    assert len(summarizer.prompts) == 1
    assert states[0]["messages"] == states[1]["messages"]
    assert "The summary." in states[1]["messages"][0].text


def test_redacted_text_reaches_neither_readers_nor_the_journal(hub):
    middleware = durable([PIIMiddleware("email", apply_to_output=True)])
    outcome = run(hub, handler_of(create_agent(model_of(reply("Ask ann@example.com")), middleware=middleware)))
    assert outcome.text == "Ask [REDACTED_EMAIL]"
    assert "ann@" not in outcome.steps[0].result.text()


@pytest.mark.parametrize("fields", [{"disable_streaming": True}, {"tags": ["nostream"]}])
def test_a_model_that_must_not_stream_emits_its_text_at_once(hub, fields):
    agent = create_agent(model_of(reply("Good morning."), **fields), middleware=durable())
    assert run(hub, handler_of(agent, crashes=0)).chunks == ["Good morning."]


class Notes(AgentState):
    note: NotRequired[object]


@both_kinds
def test_the_state_update_of_inner_middleware_is_recorded(hub, method):
    class Noting(AgentMiddleware):
        state_schema = Notes

        def wrap_model_call(self, request, handler):
            calls.append(request)
            return ExtendedModelResponse(handler(request), Command(update={"note": len(calls)}))

        async def awrap_model_call(self, request, handler):
            response = await handler(request)
            return self.wrap_model_call(request, lambda _: response)

    noting, states, calls = Noting(), [], []
    run(hub, handler_of(create_agent(model_of(reply("Hi.")), middleware=durable([noting])), method, states))
    assert [state["note"] for state in states] == [1, 1]
    assert len(calls) == 1


class Item(BaseModel):
    due: datetime.date = Field(alias="dueDate")


@dataclass
class Order:
    items: list[Item]


ORDER = Order([Item(dueDate="2030-01-02")])


def test_commands_and_artifacts_keep_their_types_and_find_their_messages(hub):
    @tool(response_format="content_and_artifact")
    def search():
        """Searches."""
        return "found", [Document("Teapots", metadata={"page": 1}), ORDER]

    def forget(runtime: ToolRuntime) -> Command:
        """Removes the question, whose id differs in each run."""
        result = ToolMessage("forgotten", tool_call_id=runtime.tool_call_id)
        return Command(update={"note": {1, 2}, "messages": [RemoveMessage(runtime.state["messages"][0].id), result]})

    model, states = model_of(reply("", call("search", "a"), call("forget", "b")), reply("Done.")), []
    agent = create_agent(model, [search, forget], middleware=durable(types=[Order]), state_schema=Notes)
    assert run(hub, handler_of(agent, states=states)).value == "Done."
    assert states[0] == states[1]
    assert states[1]["note"] == {1, 2}
    assert [each.type for each in states[1]["messages"]] == ["ai", "tool", "tool", "ai"]
    assert states[1]["messages"][1].artifact == [Document("Teapots", metadata={"page": 1}), ORDER]


class Receipt(BaseModel):
    """Only its own serializer can store the lock."""

    total: int
    _lock: object = PrivateAttr(default_factory=threading.Lock)


def test_a_replay_with_the_missing_type_repeats_no_call(hub, address, mailbox):
    @tool(response_format="content_and_artifact")
    def search():
        """Searches."""
        searches.append(1)
        return "found", Receipt(total=3)

    def handler(task, job):
        state = create_agent(model, [search], middleware=durable(types=types)).invoke(asking())
        return state["messages"][2].artifact.total == 3

    model, searches, types = model_of(reply("", call("search")), reply("Done.")), [], []
    failed = run(hub, handler, mailbox=mailbox)
    assert "Receipt is unknown: list the class in `durable(types=" in failed.result.error
    types.append(Receipt)
    replay = [os.environ["AGENTHUB_COMMAND"], "dead", "replay", mailbox, failed.id]
    subprocess.run(replay, env=os.environ | {"AGENTHUB_BROKER_ADDR": address}, check=True)
    hub.work(mailbox, handler)
    assert list(hub.events(mailbox, failed.id))[-1].result.json() is True
    assert len(searches) == 1
    assert len(model.prompts) == 2


@pytest.mark.parametrize(
    "value",
    [
        {"$": "object", "class": "Order", "value": {}},
        {1: b"\x00", "when": datetime.datetime(2030, 1, 2, tzinfo=datetime.UTC)},
        [float("inf"), 0.5, (1, ("a",)), "\ud800"],
        Command(graph=Command.PARENT, goto=[Send("a", {"x": 1})], update=[("note", Overwrite([1]))]),
        AIMessage("Hi", id="1", additional_kwargs={"signature": b"\xff"}, tool_calls=[call("a", **{"$": "tuple"})]),
    ],
)
def test_a_stored_value_is_read_unchanged(value):
    results = Results([], [])
    assert results.load(results.dump(value)) == value


class Intruder:
    created = 0

    def __init__(self, **fields):
        Intruder.created += 1

    def _asdict(self):
        return {}


def test_reading_calls_no_constructor_and_creates_only_data():
    stored, created = Results([], []).dump(Intruder()), Intruder.created
    assert type(Results([], []).load(stored)) == Intruder
    assert Intruder.created == created
    with pytest.raises(LookupError, match="no data"):
        Results([], []).load({"$": "exact", "exact": {"$": "subprocess.Popen"}})


def test_an_object_that_is_stored_as_json_is_read():
    released = {"$": "object", "class": "Order", "value": {"items": [{"dueDate": "2030-01-02"}]}}
    assert Results([Order], []).load(released) == ORDER


@pytest.mark.parametrize(
    ("response_format", "response"),
    [
        (Order, reply("", call("Order", items=[{"dueDate": "2030-01-02"}]))),
        (ToolStrategy(Item | Order), reply("", call("Order", items=[{"dueDate": "2030-01-02"}]))),
        (ProviderStrategy(Order), reply('{"items": [{"dueDate": "2030-01-02"}]}')),
    ],
)
def test_a_structured_response_keeps_its_type_and_is_not_emitted(hub, response_format, response):
    agent, states = create_agent(model_of(response), response_format=response_format, middleware=durable()), []
    outcome = run(hub, handler_of(agent, states=states))
    assert [state["structured_response"] for state in states] == [ORDER, ORDER]
    assert outcome.text == ""


@pytest.mark.parametrize("middleware", [durable(), []])
def test_an_agent_in_a_tool_is_charged_once_and_does_not_stream(hub, middleware):
    expert = create_agent(model_of(reply("Secret advice.")), middleware=middleware)

    async def consult() -> str:
        """Consults."""
        return (await expert.ainvoke(asking()))["messages"][-1].text

    model = model_of(reply("", call("consult", "a"), call("consult", "b")), reply("Done."))
    outcome = run(hub, handler_of(create_agent(model, [consult], middleware=durable())))
    assert (outcome.text, outcome.cost) == ("Done.", 4 * TOKENS)


def test_a_tool_makes_a_subtask(hub, mailbox):
    def delegate() -> str:
        """Delegates."""
        return current_job().request(mailbox, "ping").result(TIMEOUT_S).text()

    hub.work(mailbox, lambda task, job: "pong")
    model = model_of(reply("", call("delegate")), reply("Done."))
    run(hub, handler_of(create_agent(model, [delegate], middleware=durable()), "invoke"))
    assert model.prompts[-1][-1].text == "pong"


def test_concurrent_agents_with_names_or_steps_have_their_own_steps(hub):
    def agent_of(name):
        model = model_of(script=lambda messages: reply(messages[0].text) if messages[1:] else reply("", call("now")))
        return create_agent(
            model, [tool("now", description="Tells the time.")(lambda: "1")], middleware=durable(), name=name
        )

    async def answer(agent, text):
        return str((await agent.ainvoke(asking(text)))["messages"][-1].text)

    async def handler(task, job):
        answers = await asyncio.gather(
            *(answer(agent_of(name), name) for name in "ab"),
            *(job.step("part", lambda text=text: answer(agent_of(None), text), key=text) for text in "cd"),
        )
        if job.attempt == 1:
            raise ConnectionError
        return answers

    outcome = run(hub, handler)
    assert (outcome.value, outcome.cost) == (list("abcd"), 8 * TOKENS)
    assert {"model:a", "model:b", "call_0:a", "call_0:b"} < {each.key or each.name for each in outcome.steps}


def failure_of(hub, handler):
    outcome = run(hub, handler)
    assert (outcome.result.outcome, outcome.result.attempts) == ("failed", 1)
    return outcome.result.error


def test_invocations_that_take_turns_keep_their_responses(hub):
    is_waiting, may_continue = threading.Event(), threading.Event()

    def wait() -> str:
        """Waits."""
        is_waiting.set()
        return str(may_continue.wait(TIMEOUT_S))

    model = model_of(script=lambda messages: reply("", call("wait")) if messages[-1].text == "slow" else reply("Hi."))
    agent = create_agent(model, [wait], middleware=durable())

    async def handler(task, job):
        slow = asyncio.create_task(agent.ainvoke(asking("slow")))
        await asyncio.to_thread(is_waiting.wait, TIMEOUT_S)
        fast = await agent.ainvoke(asking("fast"))
        may_continue.set()
        lengths = [len(state["messages"]) for state in (await slow, fast)]
        await job.ask("Done?", answer=object)
        return lengths

    assert run(hub, handler).value == [4, 2]
    assert len(model.prompts) == 3


def test_swapped_agents_that_differ_only_after_their_first_hook_are_refused(hub):
    def handler(task, job):
        roles.reverse()
        for role in roles:
            middleware = durable([before_agent(lambda state, runtime: None)])
            create_agent(model_of(reply(role)), system_prompt=role, middleware=middleware).invoke(asking())
        job.ask("Done?", answer=object)

    roles = ["pro", "con"]
    assert "its own `name`" in failure_of(hub, handler)


def test_a_replay_with_more_budget_continues_the_subtask_of_a_tool(hub, address, mailbox):
    def delegate() -> str:
        """Delegates."""
        return current_job().request(f"{mailbox}-expert", "?").result(TIMEOUT_S).text()

    expert = model_of(reply("", call("refund", euros=1)), reply("Yes."))
    agent = create_agent(expert, [refunding(refunds := [])], middleware=durable())
    hub.work(f"{mailbox}-expert", handler_of(agent, "invoke", crashes=0))
    model, middleware = model_of(reply("", call("delegate")), reply("Done.")), [ToolRetryMiddleware(initial_delay=0)]
    handler = handler_of(create_agent(model, [delegate], middleware=durable(middleware)), "invoke", crashes=0)
    failed = run(hub, handler, mailbox=mailbox, budget=2 * TOKENS)
    assert "task.budget" in failed.result.error
    replay = [os.environ["AGENTHUB_COMMAND"], "dead", "replay", mailbox, failed.id, "--budget", "100"]
    subprocess.run(replay, env=os.environ | {"AGENTHUB_BROKER_ADDR": address}, check=True)
    hub.work(mailbox, handler)
    assert list(hub.events(mailbox, failed.id))[-1].result.text() == "Done."
    assert model.prompts[-1][-1].text == "Yes."
    assert len(expert.prompts) == 2
    assert len(refunds) == 1


def test_conversations_may_alternate_between_invocations(hub):
    agent = create_agent(model_of(reply("A"), reply("B")), middleware=durable())

    def handler(task, job):
        first, _ = agent.invoke(asking()), agent.invoke(asking())
        agent.invoke({"messages": [*first["messages"], HumanMessage("More")]})

    assert run(hub, handler).text == "AAB"


def test_a_thread_is_refused_without_run_turn(hub):
    agent = create_agent(model := model_of(), middleware=durable(), checkpointer=InMemorySaver())
    assert "run_turn" in failure_of(hub, lambda task, job: agent.invoke(asking(), {"configurable": {"thread_id": "1"}}))
    assert model.prompts == []


def test_a_blocking_call_on_the_event_loop_is_refused(hub):
    async def handler(task, job):
        create_agent(model_of(), middleware=durable()).invoke(asking())

    assert "use `ainvoke`" in failure_of(hub, handler)


def with_approval(allowed):
    middleware = durable([HumanInTheLoopMiddleware({"refund": {"allowed_decisions": allowed}})])
    return create_agent(model_of(reply("", call("refund", euros=1))), [refunding([])], middleware=middleware)


@pytest.mark.parametrize(
    ("body", "advice"),
    [
        (lambda: interrupt("Sure?"), "use `run_turn`"),
        (lambda: current_job().suspend("Sure?"), "can't be suspended"),
        (lambda: with_approval(["respond"]).invoke(asking()), "allow the decisions"),
        (lambda: ToolMessage("", tool_call_id="call_0", artifact=object()), "can't be stored"),
    ],
)
def test_what_a_tool_cannot_do_is_refused_despite_retries(hub, body, advice):
    tools = [tool("act", description="Acts.")(body)]
    middleware = durable([ToolRetryMiddleware(initial_delay=0)])
    agent = create_agent(model_of(reply("", call("act"))), tools, middleware=middleware)
    assert advice in failure_of(hub, handler_of(agent))


def test_middleware_that_cannot_be_adapted_is_refused():
    class Audited(HumanInTheLoopMiddleware):
        def after_model(self, state, runtime):
            return super().after_model(state, runtime)

    with pytest.raises(TypeError, match="Audited overrides `after_model`"):
        durable([Audited({"refund": True})])
    with pytest.raises(TypeError, match="only once"):
        durable(durable())


@both_kinds
def test_a_tool_can_wait_and_has_the_default_retry(hub, method):
    def confirm() -> str:
        """Confirms."""
        answer = current_job().ask("Sure?", answer=object)
        assert current_job().step_attempt > 1
        return answer

    model, refunds = model_of(reply("One. ", call("confirm", "a"), call("refund", "b", euros=1)), reply("Two.")), []
    handler = handler_of(create_agent(model, [confirm, refunding(refunds)], middleware=durable()), method)
    outcome = run(hub, handler, lambda _: "yes", defaults={"step_retry": Retry(backoff_s=0), "step_timeout_s": 3600})
    assert outcome.value == "Two."
    assert outcome.text == "One. Two."
    assert outcome.questions == ["Sure?"]
    assert len(refunds) == 1
    assert [each.text for each in model.prompts[-1][-2:]] == ["yes", "refunded 1"]


def test_an_agent_in_a_tool_can_ask_for_an_approval(hub):
    refunds, approvals = [], durable([HumanInTheLoopMiddleware({"refund": True})])
    clerk = create_agent(
        model_of(reply("", call("refund", euros=4)), reply("Paid.")), [refunding(refunds)], middleware=approvals
    )

    async def delegate() -> str:
        """Delegates."""
        return (await clerk.ainvoke(asking()))["messages"][-1].text

    model = model_of(reply("", call("delegate")), reply("Done."))
    outcome = run(hub, handler_of(create_agent(model, [delegate], middleware=durable())))
    assert outcome.value == "Done."
    assert len(outcome.questions) == 1
    assert len(refunds) == 1
    assert outcome.cost == 4 * TOKENS
