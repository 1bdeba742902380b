"""A later run keeps what an earlier one has accepted, rejected or finished."""

import asyncio
import threading
from dataclasses import make_dataclass

import pytest
from langchain.agents import create_agent
from langchain.agents.structured_output import ProviderStrategy, StructuredOutputValidationError, ToolStrategy
from langchain.tools import tool
from langgraph.checkpoint.memory import InMemorySaver
from mock_provider import Call, turns
from plain_or_durable import chat, echo, last_text
from pydantic import BaseModel, Field, create_model, field_validator
from scripted import asking
from waiting import TIMEOUT_S

from agenthub import App, RetryLater, current_job
from agenthub.frameworks.deepagents import create_deep_agent
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langgraph import run_turn

MAILBOX = "type:program"
STRATEGIES = {
    "tool": ToolStrategy,
    "tool without retries": lambda schema: ToolStrategy(schema, handle_errors=False),
    "provider": ProviderStrategy,
}


def start(kind, provider, tools, **arguments):
    """Returns a function that runs the agent."""
    if kind in ("deep", "sub-agent"):
        agent = create_deep_agent(chat(provider), tools, **arguments)
    else:
        saver = InMemorySaver() if kind == "run_turn" else None
        agent = create_agent(chat(provider), tools, middleware=durable(), checkpointer=saver, **arguments)
    if kind == "invoke":
        return lambda: asyncio.to_thread(agent.invoke, asking())
    return lambda: run_turn(agent, asking()) if kind == "run_turn" else agent.ainvoke(asking())


def app_of(handler, **options):
    app = App()
    app.handler(MAILBOX, **options)(handler)
    return app


def answer(strategy, **fields):
    return str(fields).replace("'", '"') if strategy == "provider" else Call("Slot", fields)


@pytest.mark.parametrize("after", ["retry", "sleep"])
@pytest.mark.parametrize(
    ("kind", "checked"),
    [*((each, "argument") for each in ("ainvoke", "invoke", "deep")), *(("ainvoke", each) for each in STRATEGIES)],
)
def test_a_validator_that_would_change_both_of_its_decisions(harness, provider, kind, checked, after):
    """In the first run, 8 is taken and 9 is free. Then the task takes 9, and 8 becomes free."""
    taken, booked, failures = {8}, [], [ConnectionError()] * (after == "retry")

    class Slot(BaseModel):
        hour: int

        @field_validator("hour")
        @classmethod
        def is_free(cls, hour):
            if hour in taken:
                raise ValueError("taken")
            return hour

    def take(hour):
        taken.clear()
        taken.add(hour)
        booked.append(hour)
        return hour

    if checked == "argument":
        provider.reset(turns(Call("book", {"hour": 8}), Call("book", {"hour": 9}), lambda each: each.results[-1]))
        run = start(kind, provider, [tool("book", args_schema=Slot, description="Books.")(lambda hour: take(hour))])
    else:
        provider.reset(lambda _: answer(checked, hour=7 + len(provider.requests)))
        run = start(kind, provider, [], response_format=STRATEGIES[checked](Slot))

    async def handler(task, job):
        slot = (state := await run()).get("structured_response")
        await job.step("confirm", lambda: slot and take(slot.hour))
        if failures:
            raise failures.pop()
        await job.sleep(60 * (after == "sleep"))
        return str(slot.hour) if slot else last_text(state)

    result = harness.run(app_of(handler), MAILBOX, max_attempts=5).result
    assert result.text() == "9"
    assert booked == [9]
    assert len(provider.requests) == (3 if checked == "argument" else 2)


def slot_of(form, **fields):
    """A new definition of one class, as after a deployment."""
    if form == "data class":
        return make_dataclass("Slot", [("hour", int), *((name, *each) for name, each in fields.items())])
    return create_model("Slot", hour=int, **{name: each if each[1:] else each[0] for name, each in fields.items()})


@pytest.mark.parametrize(
    ("strategy", "form", "room", "on_change", "problems"),
    [
        *((each, "model", (int,), "hold", ["held"]) for each in STRATEGIES),
        ("tool", "data class", (int,), "hold", ["held"]),
        ("tool", "model", (int,), "continue", ["changed"]),
        ("tool", "model", (int, 1), "hold", []),
        ("provider", "data class", (int, 1), "hold", []),
    ],
)
def test_a_new_field_of_the_response(harness, provider, strategy, form, room, on_change, problems):
    def app(**fields):
        run = start("ainvoke", provider, [], response_format=STRATEGIES[strategy](slot_of(form, **fields)))

        async def handler(task, job):
            slot = (await run())["structured_response"]
            await job.step("pay", lambda: slot.hour)
            await job.sleep(60)
            return slot.room if fields and on_change == "hold" else 1

        return app_of(handler, on_change=on_change)

    provider.reset(lambda each: answer(strategy, hour=9, **({"room": 1} if "room" in str(each.body) else {})))
    findings = harness.check_change(app(), app(room=room), MAILBOX, return_findings=True, max_attempts=2)
    assert sorted({each.kind for each in findings}) == problems
    # Nothing has followed the response at the first point, so the model is asked again.
    assert all("'model')" not in each.point and "is no longer valid" in each.message for each in findings)


@pytest.mark.parametrize("strategy", ["tool without retries", "provider"])
@pytest.mark.parametrize(
    "edit",
    [{"hour": (int, Field(description="In digits."))}, {"room": (int, 1)}],
    ids=["description", "optional field"],
)
def test_a_response_that_was_never_valid_is_not_held_after_an_edit(harness, provider, strategy, edit):
    edits = [{}]

    async def handler(task, job):
        slot = create_model("Slot", **{"hour": (int, ...)} | (edits.pop() if edits else edit))
        try:
            return await start("ainvoke", provider, [], response_format=STRATEGIES[strategy](slot))()
        except StructuredOutputValidationError:
            return await job.ask("Which hour?", answer=object)

    provider.reset(lambda _: answer(strategy, hour="about nine"))
    assert harness.run(app_of(handler), MAILBOX, answers=lambda _: "9").result.text() == "9"
    assert len(provider.requests) == 1


@pytest.mark.parametrize("kind", ["ainvoke", "invoke", "deep", "sub-agent", "run_turn"])
@pytest.mark.parametrize("neighbour", ["raises", "postpones", "asks", "sleeps"])
def test_a_synchronous_tool_finishes_once_beside_another_tool(harness, provider, kind, neighbour):
    has_begun, has_stopped, payments = threading.Event(), threading.Event(), []
    errors = {"raises": [ConnectionError()], "postpones": [RetryLater(1)]}.get(neighbour, [])

    def pay() -> str:
        """Pays."""
        has_begun.set()
        assert has_stopped.wait(TIMEOUT_S)
        # Time for the neighbour to end the agent.
        threading.Event().wait(0.5)
        payments.append(40)
        return "paid"

    def check() -> str:
        """Checks the stock."""
        assert has_begun.wait(TIMEOUT_S)
        has_stopped.set()
        if errors:
            raise errors.pop()
        if neighbour in ("asks", "sleeps"):
            current_job().ask("Continue?", answer=object) if neighbour == "asks" else current_job().sleep(60)
        return "in stock"

    async def handler(task, job):
        return last_text(await run())

    delegation = Call("task", {"description": "Pay.", "subagent_type": "general-purpose"})
    main = turns([Call("check"), delegation if kind == "sub-agent" else Call("pay")], echo)
    provider.reset(lambda each: (main if each.prompt == "Hello" else turns(Call("pay"), echo))(each))
    run = start(kind, provider, [pay, check])
    result = harness.run(app_of(handler), MAILBOX, answers=lambda _: True).result
    assert result.text() == "in stock | paid"
    assert payments == [40]


def test_a_cancellation_by_the_program_does_not_wait_for_a_synchronous_tool(harness, provider):
    has_begun, may_end = threading.Event(), threading.Event()

    def search() -> str:
        """Hangs."""
        has_begun.set()
        return str(may_end.wait(TIMEOUT_S))

    async def handler(task, job):
        running = asyncio.create_task(start("ainvoke", provider, [search])())
        await asyncio.to_thread(has_begun.wait, TIMEOUT_S)
        running.cancel()
        await asyncio.wait([running])
        may_end.set()

    provider.reset(turns(Call("search"), echo))
    steps = harness.run(app_of(handler), MAILBOX).steps
    assert [each.name for each in steps if each.state == "succeeded"] == ["model"]
