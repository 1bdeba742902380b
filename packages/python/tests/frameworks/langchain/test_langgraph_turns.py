import asyncio
import contextlib
import itertools
import operator
from typing import Annotated

import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import HumanInTheLoopMiddleware, ToolCallLimitMiddleware
from langchain_core.messages import HumanMessage, ToolMessage
from langgraph.channels import UntrackedValue
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.func import entrypoint, task
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.managed import IsLastStep, RemainingSteps
from langgraph.types import interrupt
from pydantic import AfterValidator
from scripted import TOKENS, asking, call, model_of, reply, run

from agenthub import Hub, PermanentError, Retry, current_job
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langgraph import run_turn


class DyingSaver(InMemorySaver):
    """Acts as if the worker died just before, or just after, its write with the number `last`."""

    def __init__(self, last=None, is_stored=False):
        super().__init__()
        self.last, self.is_stored, self.count, self.is_dead = last, is_stored, 0, False

    async def aput(self, *arguments):
        return self.write(self.put, arguments)

    async def aput_writes(self, *arguments):
        return self.write(self.put_writes, arguments)

    def write(self, store, arguments):
        if not self.is_dead:
            self.count += 1
            self.is_dead = self.count == self.last
            stored = store(*arguments) if self.is_stored or not self.is_dead else None
        if self.is_dead:
            raise ConnectionError("the worker has died")
        return stored


def texts_of(state):
    return [str(each.text) for each in state["messages"]]


def handler_of(graph, text="Hello", read=texts_of, config=None):
    async def handler(task, job):
        graph.checkpointer.is_dead = False
        return read(await run_turn(graph, asking(text), config))

    return handler


def saying(text):
    model = model_of(script=lambda messages: reply(text))

    async def node(state):
        return {"messages": [await model.ainvoke(state["messages"])]}

    return node


def ask_twice(state):
    return {"messages": [HumanMessage(f"{interrupt('Sure?')} {interrupt('Sure?')}")]}


def graph_of(*nodes, checkpointer=None, **options):
    graph = StateGraph(MessagesState).add_sequence([(f"n{index}", node) for index, node in enumerate(nodes)])
    return graph.add_edge(START, "n0").compile(checkpointer, **options)


def chat_in(mailbox):
    return {"configurable": {"thread_id": f"default/{mailbox}/chat"}}


def counting():
    numbers = itertools.count(1)
    return lambda question: next(numbers)


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("asking_node", [ask_twice, graph_of(ask_twice)], ids=["node", "subgraph"])
def test_a_death_at_any_write_changes_neither_the_thread_nor_the_answers_nor_the_text(hub, is_stored, asking_node):
    for last in itertools.count(1):
        saver = DyingSaver(last, is_stored)
        graph = graph_of(saying("One two. "), asking_node, saying("Three four."), checkpointer=saver)
        outcome = run(hub, handler_of(graph), counting())
        assert outcome.value == ["Hello", "One two. ", "1 2", "Three four."], last
        assert (outcome.text, outcome.questions) == ("One two. Three four.", ["Sure?"] * 2), last
        if saver.count < last:
            break
    assert last > 10
    assert outcome.cost == 2 * TOKENS


async def say(text, config=None, **fields):
    await model_of(reply(text)).model_copy(update=fields).ainvoke("?", config)


def nodes_without_messages(saver):
    async def route(state):
        await say("One. ")
        return ["draft", "confirm"]

    async def hidden(state):
        await say("In a subgraph.")

    async def draft(state):
        await say("Tagged.", {"tags": ["nostream"]})
        await say("Without callbacks.", {"callbacks": []})
        await say("Two two. ")
        await say("Three. ", disable_streaming=True)
        return {"messages": [reply("Four. ")]}

    async def again(state):
        await say("Again. ")
        interrupt("Sure?")

    graph = StateGraph(MessagesState).add_sequence([draft, ("inner", graph_of(hidden)), again])
    return graph.add_node("confirm", ask_twice).add_conditional_edges(START, route).compile(saver)


def tasks_without_messages(saver):
    @entrypoint(checkpointer=saver)
    async def write(state):
        for text in "One. ", "Two two. ", "Three. ", "Four. ":
            await task(say)(text)
        await say("Again. ")
        return interrupt("Sure?")

    return write


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("build", [nodes_without_messages, tasks_without_messages])
def test_text_that_is_no_message_survives_a_death_at_any_write(hub, build, is_stored):
    for last in itertools.count(1):
        outcome = run(hub, handler_of(build(saver := DyingSaver(last, is_stored)), read=bool))
        assert (outcome.value, outcome.text) == (True, "One. Two two. Three. Four. Again. Again. "), last
        if saver.count < last:
            break


def test_a_crash_after_the_end_runs_nothing_again_and_the_next_turn_has_the_history(hub, mailbox):
    graph = graph_of(saying("Hi."), checkpointer=InMemorySaver())

    async def handler(task, job):
        state = await run_turn(graph, asking())
        if job.attempt == 1:
            raise ConnectionError
        return texts_of(state)

    for turns in (1, 2):
        outcome = run(hub, handler, mailbox=mailbox, serial_key="chat")
        assert (outcome.value, outcome.text, outcome.cost) == (["Hello", "Hi."] * turns, "Hi.", TOKENS)
    assert [each.name for each in outcome.steps] == ["thread", "node:__start__", "node:n0"]
    assert texts_of(graph.get_state(chat_in(mailbox)).values) == outcome.value
    assert run(hub, handler).value == ["Hello", "Hi."]


def test_a_node_that_fails_after_an_answer_does_not_give_it_to_its_next_interrupt(hub):
    def node(state):
        first = interrupt("First?")
        if current_job().attempt == 1:
            raise ConnectionError
        return {"messages": [HumanMessage(f"{first} {interrupt('Second?')}")]}

    outcome = run(hub, handler_of(graph_of(node, checkpointer=InMemorySaver())), counting())
    assert (outcome.value[-1], outcome.questions) == ("1 2", ["First?", "Second?"])


class Answers(MessagesState):
    answers: Annotated[list, operator.add]


@pytest.mark.parametrize("is_stored", [False, True])
def test_parallel_interrupts_get_their_own_answers_after_a_death_at_any_write(hub, is_stored):
    for last in itertools.count(1):
        saver, graph = DyingSaver(last, is_stored), StateGraph(Answers).add_node("say", saying("Hi there."))
        for name in "ab":
            graph.add_node(name, lambda state, name=name: {"answers": [[name, interrupt(name)]]}).add_edge(START, name)
        handler = handler_of(graph.add_edge(START, "say").compile(saver), read=lambda state: state["answers"])
        outcome = run(hub, handler, str.upper)
        assert (outcome.value, outcome.text) == ([["a", "A"], ["b", "B"]], "Hi there."), last
        assert sorted(outcome.questions) == ["a", "b"], last
        if saver.count < last:
            break


@pytest.mark.parametrize(
    ("schema", "answers"),
    [
        (bool, [False]),
        ({"type": "boolean"}, ["false"]),
        (Annotated[str, AfterValidator(lambda text: str(int(text)))], ["x", "7"]),
    ],
)
def test_an_answer_has_the_type_of_its_interrupt_or_is_asked_again(hub, schema, answers):
    def node(state):
        return {"messages": [HumanMessage(repr(interrupt("What?", response_schema=schema)))]}

    given = iter(answers)
    outcome = run(hub, handler_of(graph_of(node, checkpointer=InMemorySaver())), lambda question: next(given))
    assert (outcome.value[-1], len(outcome.questions)) == ("'7'" if answers[1:] else "False", len(answers))


def shop_agent(keys, failure=None):
    async def look_up() -> str:
        """Finds the order."""
        return "one teapot"

    async def refund(euros: int) -> str:
        """Refunds."""
        keys.append(current_job().step_key)
        if failure:
            raise failure
        return f"refunded {euros}"

    def script(messages):
        if messages[-1].text != "Hello":
            return reply("All right.")
        return reply("Let me see. ", call("look_up", "a"), call("refund", "b", euros=1), call("refund", "c", euros=2))

    middleware = durable([HumanInTheLoopMiddleware({"refund": True})])
    return create_agent(model_of(script=script), [look_up, refund], middleware=middleware, checkpointer=InMemorySaver())


def test_an_agent_with_a_checkpointer_asks_for_approvals_and_has_a_key_for_each_call(hub):
    outcome = run(hub, handler_of(shop_agent(keys := [])))
    assert outcome.value == ["Hello", "Let me see. ", "one teapot", "refunded 1", "refunded 2", "All right."]
    assert outcome.text == "Let me see. All right."
    assert outcome.cost == 2 * TOKENS
    assert len(keys) == 2
    assert len(set(keys)) == 2
    assert outcome.chunks[:2] == ["Let ", "me "]
    assert [each["toolCallId"] for each in outcome.questions] == [
        each.key for each in outcome.steps if each.name == "tool:refund"
    ]


def test_a_refused_call_is_not_executed_although_its_rule_no_longer_applies(hub):
    refunds, questions = [], []

    async def refund(euros: int) -> None:
        """Refunds."""
        refunds.append(euros)

    rule = {"allowed_decisions": ["approve", "reject"], "when": lambda request: not questions}
    middleware = durable([HumanInTheLoopMiddleware({"refund": rule})])
    model = model_of(reply("", call("refund", euros=40)), reply("Done."))
    agent = create_agent(model, [refund], middleware=middleware, checkpointer=InMemorySaver())
    outcome = run(hub, handler_of(agent), lambda question: bool(questions.append(question)))
    assert outcome.text == "Done."
    assert len(questions) == 1
    assert refunds == []


@pytest.mark.parametrize(("answer", "ending"), [(..., "cancelled"), (True, "failed")])
def test_the_turn_after_an_unfinished_one_has_a_result_for_each_tool_call(hub, mailbox, answer, ending):
    agent = shop_agent(keys := [], PermanentError("the shop is closed"))
    assert run(hub, handler_of(agent), lambda question: answer, mailbox, serial_key="chat").result.outcome == ending
    keys.clear()

    def results_of(state):
        return [
            [each.tool_call_id, each.status] if isinstance(each, ToolMessage) else each.type
            for each in state["messages"]
        ]

    outcome = run(hub, handler_of(agent, "Never mind", results_of), mailbox=mailbox, serial_key="chat")
    assert outcome.value == ["human", "ai", ["a", "success"], ["b", "error"], ["c", "error"], "human", "ai"]
    assert outcome.text == "All right."
    assert outcome.questions == []
    assert keys == []


def test_steps_in_nodes_keep_their_results_although_earlier_nodes_are_skipped(hub):
    def node_of(text):
        async def node(state):
            found = await current_job().step("fetch", lambda: text)
            if text == "b" and current_job().attempt == 1:
                raise ConnectionError
            return {"messages": [HumanMessage(found)]}

        return node

    graph = graph_of(node_of("a"), node_of("b"), checkpointer=InMemorySaver())
    assert run(hub, handler_of(graph)).value == ["Hello", "a", "b"]


def test_a_task_does_not_continue_a_thread_that_another_turn_has_continued(hub, mailbox):
    graph = graph_of(lambda state: {"messages": [str(interrupt("Sure?"))]}, checkpointer=InMemorySaver())

    def answer_late(question):
        asyncio.run(graph.ainvoke(asking("Other"), chat_in(mailbox)))
        return True

    outcome = run(hub, handler_of(graph), answer_late, mailbox, serial_key="chat")
    assert "a later task has continued the thread" in outcome.result.error
    assert graph.get_state(chat_in(mailbox)).interrupts


def test_equal_serial_keys_in_other_mailboxes_and_namespaces_are_other_threads(hub, address, mailbox):
    graph = graph_of(saying("Hi."), checkpointer=InMemorySaver())
    with Hub(address, namespace="acme") as tenant:
        for text, client, to in ("a", hub, mailbox), ("b", hub, f"{mailbox}-2"), ("c", tenant, mailbox):
            assert run(client, handler_of(graph, text), mailbox=to, serial_key="chat").value == [text, "Hi."]


@pytest.mark.parametrize("cancelled_write", [1, 2, 3, None])
def test_a_cancelled_turn_leaves_no_write_unfinished(hub, cancelled_write):
    log, turns = [], []

    class SlowSaver(InMemorySaver):
        async def aput(self, *arguments):
            return await self.write(self.put, arguments)

        async def aput_writes(self, *arguments):
            return await self.write(self.put_writes, arguments)

        async def write(self, store, arguments):
            log.append("begin")
            if log.count("begin") == cancelled_write:
                turns[0].cancel()
            await pass_loop(100)
            log.append("commit")
            return store(*arguments)

    async def pass_loop(times):
        for _ in range(times):
            await asyncio.sleep(0)

    async def node(state):
        turns[0].cancel()
        await asyncio.Event().wait()

    async def handler(task, job):
        turns.append(asyncio.create_task(run_turn(graph_of(node, checkpointer=SlowSaver()), asking())))
        await asyncio.wait(turns)
        at_end = list(log)
        await pass_loop(1000)
        return [turns[0].cancelled(), at_end.count("begin") - at_end.count("commit"), log[len(at_end) :]]

    assert run(hub, handler).value == [True, 0, []]


def test_a_model_call_that_has_lost_its_cancellation_ends_at_the_next_token(hub, mailbox):
    model, replies = model_of(reply("One two.")), []

    async def node(state):
        with contextlib.suppress(asyncio.CancelledError):
            hub.cancel(mailbox, current_job().task.id)
            await asyncio.Event().wait()
        replies.extend([chunk async for chunk in model.astream(state["messages"])])

    outcome = run(hub, handler_of(graph_of(node, checkpointer=InMemorySaver())), mailbox=mailbox)
    assert outcome.result.outcome == "cancelled"
    assert len(model.prompts) == 1
    assert replies == []


def test_concurrent_graphs_have_their_own_steps(hub):
    graphs = [graph_of(saying(text), checkpointer=InMemorySaver()) for text in "ab"]

    async def handler(task, job):
        states = await asyncio.gather(*(run_turn(graph, asking()) for graph in graphs))
        if job.attempt == 1:
            raise ConnectionError
        return [texts_of(state) for state in states]

    assert run(hub, handler).value == [["Hello", "a"], ["Hello", "b"]]


class Countdown(MessagesState):
    remaining_steps: RemainingSteps
    is_last_step: IsLastStep


@pytest.mark.parametrize("failing", [None, 1, 2, 3])
@pytest.mark.parametrize(("asks", "expected"), [(False, "321"), (True, "354321")])
def test_the_remaining_steps_count_down_across_a_retry(hub, failing, asks, expected):
    def node(state):
        if asks and len(state["messages"]) == 2:
            interrupt("Sure?")
        if len(state["messages"]) == failing and errors:
            raise errors.pop()
        return {"messages": [HumanMessage(str(state["remaining_steps"]))]}

    errors, graph = [ConnectionError()], StateGraph(Countdown).add_node(node).add_edge(START, "node")
    graph.add_conditional_edges("node", lambda state: END if state["is_last_step"] else "node")
    handler = handler_of(graph.compile(InMemorySaver()), config={"recursion_limit": 4})
    assert run(hub, handler).value == ["Hello", *expected]


@pytest.mark.parametrize("waits", [False, True])
def test_the_recursion_limit_applies(hub, waits):
    async def node(state):
        if waits:
            await current_job().ask("More?", answer=object)

    graph = StateGraph(MessagesState).add_node("n", node).add_edge(START, "n").add_edge("n", "n")
    outcome = run(hub, handler_of(graph.compile(InMemorySaver()), config={"recursion_limit": 3}))
    assert "GraphRecursionError" in outcome.result.error
    assert outcome.result.attempts == 1


@pytest.mark.parametrize(
    ("options", "config", "advice"),
    [
        ({}, None, "its own checkpointer"),
        ({"checkpointer": InMemorySaver(), "interrupt_before": ["n0"]}, None, "call `interrupt` in a node"),
        ({"checkpointer": InMemorySaver()}, {"configurable": {"thread_id": "chat"}}, "serial key"),
    ],
)
def test_a_graph_that_cannot_run_safely_is_refused(hub, options, config, advice):
    async def handler(task, job):
        await run_turn(graph_of(saying("Hi."), **options), asking(), config)

    outcome = run(hub, handler)
    assert advice in outcome.result.error
    assert outcome.result.attempts == 1
    assert outcome.text == ""


@pytest.mark.parametrize("timeout_s", [None, 3600])
def test_a_node_can_wait_and_has_the_default_retry(hub, timeout_s):
    async def confirm(state):
        assert current_job().step_attempt > 1
        return {"messages": [HumanMessage(await current_job().ask("Sure?", answer=object))]}

    graph = graph_of(saying("One. "), confirm, saying("Two."), checkpointer=InMemorySaver())
    defaults = {"step_retry": Retry(backoff_s=0), "step_timeout_s": timeout_s}
    outcome = run(hub, handler_of(graph), lambda _: "yes", defaults=defaults, max_attempts=1)
    assert (outcome.value, outcome.text) == (["Hello", "One. ", "yes", "Two."], "One. Two.")


def limited_agent(payments, checkpointer):
    """Its model asks for two payments in each turn."""

    def pay() -> str:
        """Pays."""
        payments.append("paid")
        return "Paid."

    def script(messages):
        count = sum(each.type == "ai" for each in messages)
        return reply("Done.") if count % 3 == 2 else reply("", call("pay", f"call_{count}"))

    middleware = durable([ToolCallLimitMiddleware(run_limit=1)])
    return create_agent(model_of(script=script), [pay], middleware=middleware, checkpointer=checkpointer)


@pytest.mark.parametrize("is_stored", [False, True])
def test_a_run_limit_holds_in_each_turn_after_a_death_at_any_write(hub, mailbox, is_stored):
    for last in itertools.count(1):
        payments, saver = [], DyingSaver(is_stored=is_stored)
        handler = handler_of(limited_agent(payments, saver))
        run(hub, handler, mailbox=mailbox, serial_key="chat")
        saver.count, saver.last = 0, last
        assert run(hub, handler, mailbox=mailbox, serial_key="chat").value[-1] == "Done."
        assert len(payments) == 2, last
        if saver.count < last:
            break


def test_each_call_of_a_subgraph_with_its_own_memory_is_a_new_run_for_a_limit(hub):
    agent = limited_agent(payments := [], checkpointer=True)
    graph = StateGraph(MessagesState).add_node("agent", agent).add_edge(START, "agent")
    graph.add_conditional_edges("agent", lambda state: END if texts_of(state).count("Done.") == 2 else "agent")
    assert run(hub, handler_of(graph.compile(InMemorySaver()))).value[-1] == "Done."
    assert len(payments) == 2


class Session(MessagesState):
    token: Annotated[str | None, UntrackedValue]


@pytest.mark.parametrize("is_subgraph", [False, True], ids=["graph", "subgraph"])
@pytest.mark.parametrize(
    ("token", "event", "warns"),
    [
        ("secret", "error", "UntrackedValue 'token'"),
        (None, "error", ""),
        ("secret", "interrupt", ""),
        ("secret", "interrupt, error", ""),
        ("secret", "wait after the turn", ""),
    ],
)
def test_the_loss_of_an_untracked_value_that_an_undisturbed_run_keeps_is_a_change(
    hub, token, event, warns, is_subgraph
):
    errors, saver = [ConnectionError()] * ("error" in event), InMemorySaver()

    def use(state):
        if "interrupt" in event:
            interrupt("Sure?")
        if errors:
            raise errors.pop()

    graph = StateGraph(Session).add_sequence([("login", lambda state: {"token": token}), use]).add_edge(START, "login")
    if is_subgraph:
        inner = graph.compile()
        graph = StateGraph(Session).add_node("inner", inner).add_edge(START, "inner")

    async def handler(task, job):
        state = await run_turn(graph.compile(saver), asking())
        if "wait" in event:
            await job.ask("Sure?", answer=object)
        return texts_of(state)

    assert run(hub, handler, defaults={"on_change": "continue"}, warns=warns).value == ["Hello"]
    assert "secret" not in repr(list(saver.list(None)))


@pytest.mark.parametrize("is_approved", [False, True])
def test_an_agent_without_checkpoints_asks_once_for_an_approval(hub, is_approved):
    payments = []

    def pay() -> str:
        """Pays."""
        payments.append("paid")
        return "Paid."

    model = model_of(reply("Paying. ", call("pay")), reply("Done."))
    middleware = durable([HumanInTheLoopMiddleware({"pay": True})], output="text")
    agent = create_agent(model, [pay], middleware=middleware, checkpointer=False)
    outcome = run(hub, handler_of(graph_of(agent, checkpointer=InMemorySaver())), lambda question: is_approved)
    assert outcome.text == "Paying. Done."
    assert len(outcome.questions) == 1
    assert len(model.prompts) == 2
    assert outcome.cost == 2 * TOKENS
    assert payments == ["paid"] * is_approved
