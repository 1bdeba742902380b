"""A later run keeps what validators have decided, although outside data or the output type has changed."""

import asyncio
import itertools
import threading
import time
import uuid
from typing import Annotated

import agents
import pytest
from agents import Agent, function_tool
from deploying import OLD, Code, Site
from programs import client_of
from pydantic import AfterValidator, BaseModel, Field, create_model
from scripts import call, model_of, outputs_seen
from typing_extensions import TypedDict
from waiting import TIMEOUT_S

from agenthub import RetryLater, current_job
from agenthub.frameworks.openai_agents import Runner

INVALID = "no longer valid, although an earlier run has continued"


async def replay(cause):
    job = current_job()
    if cause == "sleep":
        await job.sleep(0.001)
    elif job.attempt == 1:
        raise ConnectionError


def free_in(taken):
    def check(seat):
        if seat in taken:
            raise ValueError("the seat is taken")
        return seat

    return Annotated[str, AfterValidator(check)]


async def always(*_):
    return True


@pytest.mark.parametrize("cause", ["retry", "sleep"])
@pytest.mark.parametrize("approval", [False, True, always])
def test_the_arguments_of_a_finished_tool_stay_valid_or_invalid(run, cause, approval):
    taken = ["1A"]

    async def book(seat: free_in(taken)) -> str:
        taken[:] = [seat]
        return f"booked {seat}"

    model = model_of(call("book", "first", seat="1A"), call("book", "second", seat="1B"), "Done.")
    agent = Agent("a", model=model, tools=[function_tool(book, needs_approval=approval)])

    async def handler():
        result = await Runner.run(agent, "Hello")
        await replay(cause)
        return result.new_items[-2].output

    stream = run(handler, True, True)
    assert stream.output == "booked 1B"
    assert taken == ["1B"]
    assert len(stream.questions) == (2 if approval else 0)


@pytest.mark.parametrize("cause", ["retry", "sleep"])
@pytest.mark.parametrize("place", ["type", "guardrail"])
def test_an_accepted_output_stays_valid(run, cause, place):
    taken = []

    class Offer(BaseModel):
        seat: free_in(taken if place == "type" else ())

    @agents.output_guardrail
    def is_free(context, agent, offer):
        return agents.GuardrailFunctionOutput(None, place == "guardrail" and offer.seat in taken)

    agent = Agent("a", model=model_of('{"seat": "1A"}'), output_type=Offer, output_guardrails=[is_free])

    async def handler():
        seat = (await Runner.run(agent, "Hello")).final_output.seat
        await current_job().step("book", lambda: taken.append(seat))
        await replay(cause)
        return seat

    assert run(handler).output == "1A"
    assert taken == ["1A"]


def test_a_rejected_output_stays_invalid(run):
    taken = ["1A"]

    class Offer(BaseModel):
        seat: free_in(taken)

    agent = Agent("a", model=model_of('{"seat": "1A"}', '{"seat": "1B"}'), output_type=Offer)

    async def handler():
        try:
            result = await Runner.run(agent, "Hello")
        except agents.ModelBehaviorError:
            result = await Runner.run(agent, "Another one")
        await current_job().step("book", taken.clear)
        await replay("sleep")
        return result.final_output.seat

    assert run(handler).output == "1B"


def test_a_tool_whose_arguments_become_invalid_during_its_wait_is_held(hub, mailbox, provider):
    taken = []

    async def book(seat: free_in(taken)) -> str:
        await current_job().step("reserve", lambda: taken.append(seat))
        await current_job().ask("Pay?", answer=object)
        return f"booked {seat}"

    model = model_of(call("book", "first", seat="1A"), "Done.")

    async def agent(site, code):
        return (await Runner.run(Agent("a", model=model, tools=[function_tool(book)]), "Hello")).final_output

    site = Site(hub, mailbox, provider, agent)
    site.begin(OLD, answer=True)
    assert site.deploy(OLD) == "held"
    assert taken == ["1A"]
    assert len(model.calls) == 1
    assert "'book' are no longer valid" in hub.get_task(mailbox, "1").result(TIMEOUT_S).replay_warnings[0].message
    taken.clear()
    assert site.deploy(OLD) == "Done."
    assert outputs_seen(model) == ["booked 1A"]


class Quote(BaseModel):
    euros: int
    id: str = Field(default_factory=lambda: uuid.uuid4().hex)


class WithDefault(Quote):
    currency: str = "EUR"


class WithRequired(Quote):
    currency: str


class AsDictionary(TypedDict):
    euros: int
    currency: str


NEW = Code(model="large")


@pytest.fixture
def quoting(hub, mailbox, provider):
    """Returns a site whose task has paid for a quote, and whose `NEW` code has another output type."""

    def quoting(new_type, *, old_type=Quote, **options):
        async def agent(site, code):
            kind = new_type if code is NEW else old_type
            schema = kind and agents.AgentOutputSchema(kind, strict_json_schema=False)
            model = agents.OpenAIResponsesModel("a", client_of(site.url))
            quote = (await Runner.run(Agent("a", model=model, output_type=schema), "Hello", **options)).final_output
            await current_job().step("pay", lambda: site.effects.append(quote))
            await current_job().ask("Ship?", answer=object)
            return repr(quote)

        site = Site(hub, mailbox, provider, agent)
        provider.reset(lambda _: '{"euros": 40}')
        site.begin(OLD, answer=True)
        return site

    return quoting


@pytest.mark.parametrize(
    ("new_type", "options"),
    [
        (WithRequired, {}),
        (AsDictionary, {}),
        (WithRequired, {"old_type": None}),
        (WithRequired, {"error_handlers": {"invalid_final_output": lambda _: WithRequired(euros=0, currency="")}}),
    ],
    ids=["model", "dictionary", "text before", "error handler"],
)
def test_a_new_required_field_holds_the_task(quoting, provider, new_type, options):
    site = quoting(new_type, **options)
    assert site.deploy(NEW) == "held"
    assert INVALID in site.hub.get_task(site.mailbox, "1").result(TIMEOUT_S).replay_warnings[0].message
    assert [site.deploy(OLD)] == list(map(repr, site.effects))
    assert len(provider.requests) == 1


def test_without_a_hold_a_new_required_field_gives_the_recorded_output_and_a_warning(quoting):
    site = quoting(WithRequired)
    assert [site.deploy(NEW, on_change="continue")] == list(map(repr, site.effects))
    assert site.warnings() == ["changed"]


def test_a_new_field_gets_its_default_beside_the_recorded_values(quoting):
    site = quoting(WithDefault)
    assert (site.deploy(NEW), site.warnings()) == (repr(WithDefault(euros=40, id=site.effects[0].id)), [])


@pytest.mark.parametrize(
    "edit",
    [{"euros": (int, Field(description="In digits."))}, {"currency": (str, "EUR")}, {"currency": (str, ...)}],
    ids=["description", "optional field", "required field"],
)
def test_an_output_that_was_never_valid_is_not_held_after_an_edit(run, edit):
    model, edits = model_of('{"euros": "about forty"}'), [{}]

    async def handler():
        kind = create_model("Invoice", **{"euros": (int, ...)} | (edits.pop() if edits else edit))
        try:
            return (await Runner.run(Agent("a", model=model, output_type=kind), "Hello")).final_output.euros
        except agents.ModelBehaviorError:
            return str(await current_job().ask({"euros": "?"}, answer=int))

    assert run(handler, 40).output == "40"
    assert len(model.calls) == 1


def test_a_type_whose_choices_come_from_outside_data_is_no_change(run):
    seats = itertools.count(1)
    model = model_of('{"seat": 1}')

    async def handler():
        class Offer(BaseModel):
            seat: Annotated[int, Field(ge=next(seats))]

        result = await Runner.run(Agent("a", model=model, output_type=Offer), "Hello")
        await replay("sleep")
        return str(result.final_output.seat)

    assert run(handler).output == "1"


@pytest.mark.parametrize("error", [RetryLater(0.001), ConnectionError()], ids=["RetryLater", "error"])
@pytest.mark.parametrize("asks", [False, True])
def test_a_tool_in_a_thread_keeps_its_result_if_a_parallel_tool_raises(run, handler_of, error, asks):
    errors, payments, is_paying, has_raised = [error], [], threading.Event(), threading.Event()

    def pay() -> str:
        is_paying.set()
        has_raised.wait(TIMEOUT_S)
        # The SDK waits for a cancelled tool for a quarter of a second.
        time.sleep(0.5)
        payments.append(current_job().ask({"euros": "?"}, answer=int) if asks else 40)
        return "paid"

    async def check() -> str:
        await asyncio.to_thread(is_paying.wait, TIMEOUT_S)
        if errors:
            has_raised.set()
            raise errors.pop()
        return "in stock"

    model = model_of([call("pay"), call("check")], "Done.")
    tools = [function_tool(pay), function_tool(check, failure_error_function=None)]
    stream = run(handler_of(Agent("a", model=model, tools=tools)), 40)
    assert (stream.output, payments, outputs_seen(model)) == ("Done.", [40], ["paid", "in stock"])


def test_a_tool_that_is_rejected_from_the_start_is_not_held_after_its_approval(run):
    async def book(seat: free_in(["1A"])) -> str:
        return "booked"

    async def note_error(context, error):
        return await current_job().step("note", lambda: "noted")

    tool = function_tool(book, needs_approval=True, failure_error_function=note_error)
    model = model_of(call("book", seat="1A"), "Sorry.")

    async def handler():
        return (await Runner.run(Agent("a", model=model, tools=[tool]), "Hello")).final_output

    assert run(handler, True).output == "Sorry."
    assert outputs_seen(model) == ["noted"]
