"""A node that waits or fails, beside nodes that work."""

import asyncio
import operator
import threading
import time
from typing import Annotated, TypedDict

import pytest
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.func import entrypoint, task
from langgraph.graph import START, StateGraph
from langgraph.types import Send
from pydantic import AfterValidator, BaseModel
from scripted import model_of, reply, run
from waiting import TIMEOUT_S

from agenthub import RetryLater, current_job
from agenthub._steps import time_limits
from agenthub._workers.steps import idling
from agenthub.frameworks.langgraph import run_turn

# Without an activity for this long, a handler looks idle.
WORK_S = 2 * time_limits.LOSER_QUIET_S


class Log(TypedDict):
    log: Annotated[list, operator.add]


def parallel(*nodes, checkpointer=None):
    graph = StateGraph(Log)
    for index, node in enumerate(nodes):
        graph.add_node(f"n{index}", node).add_edge(START, f"n{index}")
    return graph.compile(checkpointer)


def handler_of(graph, config=None):
    async def handler(task, job):
        return sorted((await run_turn(graph, {"log": []}, config))["log"])

    return handler


async def ask(state):
    return {"log": [await current_job().ask("ship", answer=object)]}


def ask_in_thread(state):
    return {"log": [current_job().ask("ship", answer=object)]}


async def ask_in_step(state):
    return await current_job().step("review", lambda: ask(state))


async def ask_two_at_once(state):
    answers = await asyncio.gather(current_job().ask("sh", answer=object), current_job().ask("ip", answer=object))
    return {"log": ["".join(answers)]}


async def sleep(state):
    await current_job().sleep(2 * WORK_S)
    return {"log": ["SHIP"]}


class Mailer:
    def __init__(self):
        self.keys = []

    async def send(self, state):
        self.keys.append(current_job().step_key)
        await asyncio.sleep(WORK_S)
        return {"log": ["sent"]}

    def send_in_thread(self, state):
        self.keys.append(current_job().step_key)
        time.sleep(WORK_S)
        return {"log": ["sent"]}


def fan_out(mailer, saver):
    async def node(state):
        return await (ask if state["asks"] else mailer.send)(state)

    graph = StateGraph(Log).add_node(node)
    graph.add_conditional_edges(START, lambda _: [Send("node", {"asks": each}) for each in (True, False)])
    return graph.compile(saver)


def functional(mailer, saver):
    @task
    async def send(state):
        return await mailer.send(state)

    @entrypoint(checkpointer=saver)
    async def main(state):
        results = await asyncio.gather(task(ask)(state), send(state))
        return {"log": [line for each in results for line in each["log"]]}

    return main


def invoking(graph):
    return lambda state: graph.invoke(state)


GRAPHS = {
    "ask": lambda mailer, saver: parallel(ask, mailer.send, checkpointer=saver),
    "sleep": lambda mailer, saver: parallel(sleep, mailer.send, checkpointer=saver),
    "threads": lambda mailer, saver: parallel(ask_in_thread, mailer.send_in_thread, checkpointer=saver),
    "ask in a step": lambda mailer, saver: parallel(ask_in_step, mailer.send, checkpointer=saver),
    "two questions": lambda mailer, saver: parallel(ask_two_at_once, mailer.send, checkpointer=saver),
    "one subgraph": lambda mailer, saver: parallel(parallel(ask, mailer.send), checkpointer=saver),
    "two subgraphs": lambda mailer, saver: parallel(parallel(ask), parallel(mailer.send), checkpointer=saver),
    "subgraph in a thread": lambda mailer, saver: parallel(
        invoking(parallel(ask_in_thread, mailer.send_in_thread)), checkpointer=saver
    ),
    "Send": fan_out,
    "entrypoint": functional,
}


@pytest.mark.parametrize("build", GRAPHS.values(), ids=GRAPHS)
def test_the_neighbour_of_a_waiting_node_runs_once(hub, build):
    graph = build(mailer := Mailer(), InMemorySaver())
    outcome = run(hub, handler_of(graph), str.upper)
    assert outcome.value == ["SHIP", "sent"]
    assert len(mailer.keys) == 1


@pytest.mark.parametrize("config", [None, {"max_concurrency": 1}])
def test_a_node_that_has_its_answer_ends_before_the_next_question(hub, config):
    mailer = Mailer()

    def asking(question):
        async def node(state):
            answer = await current_job().ask(question, answer=object)
            await mailer.send(state)
            return {"log": [answer]}

        return node

    graph = parallel(asking("a"), asking("b"), checkpointer=InMemorySaver())
    outcome = run(hub, handler_of(graph, config), str.upper)
    assert outcome.value == ["A", "B"]
    assert sorted(outcome.questions) == ["a", "b"]
    assert len(mailer.keys) == 2


def test_a_node_that_awaits_a_sub_task_does_not_delay_a_question(hub, mailbox):
    async def delegate(state):
        return {"log": [(await current_job().request(mailbox, key="pack")).text()]}

    def answer(question):
        hub.work(mailbox, lambda task, job: "packed")
        return question.upper()

    graph = parallel(ask, delegate, checkpointer=InMemorySaver())
    assert run(hub, handler_of(graph), answer).value == ["SHIP", "packed"]


def test_a_node_that_needs_the_answer_of_its_neighbour_does_not_block_the_question_for_ever(hub, monkeypatch):
    monkeypatch.setattr(idling, "MAX_SILENT_WORK_S", 0.2)

    async def handler(task, job):
        answered = asyncio.Event()

        async def first(state):
            update = await ask(state)
            answered.set()
            return update

        async def second(state):
            await answered.wait()
            return {"log": ["sent"]}

        return await handler_of(parallel(first, second, checkpointer=saver))(task, job)

    saver = InMemorySaver()
    assert run(hub, handler, str.upper, warns="still working").value == ["SHIP", "sent"]


def streaming(text, errors):
    async def write():
        await current_job().emit(text)
        if errors:
            raise errors.pop()
        return {"log": [text]}

    return current_job().step("write", write, key=text, retry=2)


def test_nodes_that_queue_for_a_lock_do_not_block_the_retry_of_a_step_that_has_emitted(hub):
    errors = [ConnectionError()]

    async def handler(task, job):
        lock = asyncio.Lock()

        def writing(text):
            async def node(state):
                async with lock:
                    return await streaming(text, errors)

            return node

        graph = parallel(*map(writing, "abc"), checkpointer=saver)
        return await asyncio.wait_for(handler_of(graph)(task, job), TIMEOUT_S)

    saver = InMemorySaver()
    outcome = run(hub, handler, warns="cut off parallel work", max_attempts=1)
    assert outcome.value == ["a", "b", "c"]
    assert outcome.text == "abc"


def test_a_model_call_ends_before_the_retry_of_a_parallel_step_that_has_emitted(hub):
    errors = [ConnectionError()]
    model = model_of(script=lambda messages: time.sleep(3 * idling.MAX_SILENT_WORK_AT_RESTART_S) or reply("slow"))

    async def write(state):
        return await streaming("a", errors)

    async def think(state):
        return {"log": [str((await model.ainvoke("?")).text)]}

    outcome = run(hub, handler_of(parallel(write, think, checkpointer=InMemorySaver())))
    assert outcome.value == ["a", "slow"]
    assert len(model.prompts) == 1


@pytest.mark.parametrize("error", [RetryLater(0.001), ConnectionError()], ids=["RetryLater", "error"])
def test_an_error_repeats_only_the_unfinished_neighbours_and_keeps_their_key(hub, error):
    errors, finished, keys = [error], Mailer(), []

    async def fail(state):
        if errors:
            await asyncio.sleep(2 * WORK_S)
            raise errors.pop()
        return {"log": ["SHIP"]}

    async def unfinished(state):
        keys.append(current_job().step_key)
        if errors:
            await asyncio.Event().wait()
        return {"log": ["paid"]}

    outcome = run(hub, handler_of(parallel(fail, finished.send, unfinished, checkpointer=InMemorySaver())))
    assert outcome.value == ["SHIP", "paid", "sent"]
    assert len(finished.keys) == 1
    assert keys[0] == keys[1] != finished.keys[0]
    assert len(keys) == 2


def test_a_step_in_a_thread_keeps_its_result_if_a_parallel_node_raises(hub):
    errors, mailer, has_begun = [RetryLater(0.001)], Mailer(), threading.Event()

    async def fail(state):
        await asyncio.to_thread(has_begun.wait, TIMEOUT_S)
        if errors:
            raise errors.pop()

    def send(state):
        return current_job().step("send", lambda: has_begun.set() or mailer.send_in_thread(state))

    outcome = run(hub, handler_of(parallel(fail, send, checkpointer=InMemorySaver())))
    assert outcome.value == ["sent"]
    assert len(mailer.keys) == 1


@pytest.mark.parametrize("place", ["handler", "node"])
def test_the_state_is_validated_again_only_for_a_node_that_runs_again(hub, place):
    taken = []

    def check(seat):
        if seat in taken:
            raise ValueError("the seat is taken")
        return seat

    class Booking(BaseModel):
        seat: Annotated[str, AfterValidator(check)]

    async def book(state):
        await current_job().step("book", lambda: taken.append(state.seat))
        if place == "node":
            await current_job().ask("Pay?", answer=object)

    graph = StateGraph(Booking).add_node(book).add_edge(START, "book").compile(InMemorySaver())

    async def handler(task, job):
        state = await run_turn(graph, {"seat": "1A"})
        await job.ask("Pay?", answer=object)
        return state

    outcome = run(hub, handler, max_attempts=1)
    assert "the seat is taken" in outcome.result.error if place == "node" else outcome.value == {"seat": "1A"}
    assert taken == ["1A"]
