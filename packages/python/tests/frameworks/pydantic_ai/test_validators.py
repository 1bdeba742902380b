"""A later run validates the recorded responses again, when the types or the outside data may have changed."""

import asyncio
import json
import threading
from typing import Annotated

import pytest
from pydantic import AfterValidator, BaseModel, Field, ValidationError, create_model
from pydantic_ai import Agent, ModelResponse, ModelRetry, NativeOutput, PromptedOutput, TextPart, Tool, ToolCallPart
from pydantic_ai.capabilities import Hooks
from pydantic_ai.exceptions import UnexpectedModelBehavior
from pydantic_ai.messages import ToolReturnPart
from pydantic_ai.models.function import DeltaToolCall, FunctionModel
from scripted import Script, answering, call, durable

from agenthub import App, RetryLater, current_job
from agenthub.frameworks.pydantic_ai import AgentHubDurability

HELD = r'held: the recorded response of step\("model"\) is no longer valid'
MODES = {"tool": lambda kind: kind, "native": NativeOutput, "prompted": PromptedOutput}


class Slot(BaseModel):
    hour: int


class RoomSlot(Slot):
    room: str


class Planner(FunctionModel):
    """Offers the next hour in each response, and a room from the second response on."""

    def __init__(self):
        super().__init__(self.respond, stream_function=self.play, profile={"supports_json_schema_output": True})
        self.calls = 0

    def offer(self):
        self.calls += 1
        return RoomSlot(hour=8 + self.calls, room="A").model_dump_json(exclude={"room"} if self.calls == 1 else None)

    async def respond(self, messages, info):
        return ModelResponse(
            [ToolCallPart("final_result", self.offer()) if info.output_tools else TextPart(self.offer())]
        )

    async def play(self, messages, info):
        yield {0: DeltaToolCall("final_result", self.offer())} if info.output_tools else self.offer()


@pytest.fixture
def work(harness):
    def run(handler, on_change="hold", **options):
        app = App()
        app.handler("type:a", on_change=on_change)(handler)
        return harness.run(app, "type:a", backoff_s=0.001, **options).result

    return run


async def end_first_run(job, runs, how="retry"):
    """Adds to `runs`, so that the caller can tell the later runs."""
    runs.append(1)
    if how == "sleep":
        await job.sleep(0.001)
    elif len(runs) == 1:
        raise ConnectionError("the worker crashes")


def booking(agents, booked, *, streams=False, how="retry"):
    """The first run has the first agent, and the later runs have the last one."""
    runs = []

    async def slot_of(agent):
        if not streams:
            return (await agent.run("Plan.")).output
        async with agent.run_stream("Plan.") as stream:
            return await stream.get_output()

    async def handler(task, job):
        hour = (await slot_of(agents[-1 if runs else 0])).hour
        await job.step("book", lambda: booked.append(hour), key=str(hour))
        await end_first_run(job, runs, how)
        return hour

    return handler


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(("retries", "streams"), [(0, False), (1, False), (1, True)])
def test_a_new_field_of_the_output_holds_the_task(work, mode, retries, streams):
    model, booked = Planner(), []
    agents = [durable(model, output_type=MODES[mode](each), retries=retries) for each in (Slot, RoomSlot)]
    with pytest.raises(AssertionError, match=HELD):
        work(booking(agents, booked, streams=streams))
    assert booked == [9]
    assert model.calls == 1


@pytest.mark.parametrize("retries", [0, 1])
def test_without_a_hold_a_new_field_warns(run, retries):
    model = Planner()
    agents = [durable(model, output_type=each, retries=retries) for each in (Slot, RoomSlot)]
    assert run(booking(agents, []), defaults={"on_change": "continue"}, warns="is no longer valid").output == "10"


@pytest.mark.parametrize("retries", [0, 1])
def test_a_new_validator_of_the_output_holds_the_task(work, retries):
    booked, agents = [], [durable(Planner(), output_type=Slot, retries=retries) for _ in range(2)]
    agents[1].output_validator(lambda slot: must(slot.hour > 9, slot, ModelRetry))
    with pytest.raises(AssertionError, match=r'held: step\("output"\) .* is new to this task'):
        work(booking(agents, booked))
    assert booked == [9]


def test_a_new_field_holds_parallel_agents(work):
    booked, runs, models = [], [], {name: Planner() for name in "ab"}

    async def handler(task, job):
        async def plan(name):
            agent = durable(models[name], name=name, output_type=RoomSlot if runs else Slot)
            hour = (await agent.run(name)).output.hour
            await job.step("book", lambda: booked.append(hour), key=f"{name}{hour}")

        await asyncio.gather(*map(plan, models), job.step("beside", lambda: asyncio.sleep(0.2)))
        await end_first_run(job, runs)

    with pytest.raises(AssertionError, match="is no longer valid"):
        work(handler)
    assert booked == [9, 9]


@pytest.mark.parametrize("mode", MODES)
def test_an_output_that_an_earlier_run_has_rejected_stays_rejected(work, mode):
    model, booked = Planner(), []
    agents = [durable(model, output_type=MODES[mode](each)) for each in (RoomSlot, Slot)]
    assert work(booking(agents, booked)).json() == 10
    assert booked == [10]


@pytest.mark.parametrize("retries", [0, 1])
@pytest.mark.parametrize("crash_after", [1, 2])
def test_an_output_that_was_never_valid_is_requested_again(work, retries, crash_after):
    agent, booked = durable(Planner(), output_type=RoomSlot, retries=retries), []
    assert [work(booking([agent], booked, how="sleep"), crash_after=crash_after).json()] == booked


def test_an_outage_of_a_hook_before_a_retry_holds_nothing(work):
    def hook(ctx, request):
        return must(ctx.run_step == 1 or current_job().attempt > 1, request, ConnectionError)

    agent = durable(Planner(), Hooks(before_model_request=hook), output_type=RoomSlot)
    assert work(booking([agent], [], how="sleep")).json() == 10


def test_a_hook_may_repair_an_output_and_validate_again(work):
    async def repair(ctx, *, output, handler, **_):
        try:
            return await handler(output)
        except ValidationError:
            return await handler({"hour": 7, "room": "B"})

    agent = durable(Planner(), Hooks(output_validate=repair), output_type=RoomSlot)
    assert work(booking([agent], [])).json() == 7


def must(condition, value, error=ValueError):
    if not condition:
        raise error("That is taken.")
    return value


TAKEN = set()
Free = Annotated[int, AfterValidator(lambda number: must(number not in TAKEN, number))]


class FreeSlot(BaseModel):
    hour: Free


class Calendar(list):
    def append(self, number):
        super().append(number)
        TAKEN.add(number)


@pytest.fixture
def booked():
    TAKEN.clear()
    return Calendar()


@pytest.mark.parametrize("how", ["retry", "sleep"])
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("in_type", [False, True])
def test_an_output_stays_valid_after_the_task_has_booked_it(work, booked, how, mode, in_type):
    agent = durable(Planner(), output_type=MODES[mode](FreeSlot if in_type else Slot))
    if not in_type:
        agent.output_validator(lambda slot: must(slot.hour not in TAKEN, slot, ModelRetry))
    assert work(booking([agent], booked, how=how)).json() == 9
    assert booked == [9]


def test_an_output_that_could_not_be_stored_does_not_become_none(work, booked):
    class SecretSlot(FreeSlot):
        code: str = Field("1234", exclude=True)

    agent = durable(Planner(), output_type=SecretSlot)
    with pytest.raises(AssertionError, match=HELD):
        work(booking([agent], booked))
    assert booked == [9]


def booking_handler(booked, *, validators=("field",), how="retry", then=lambda: None, answerers=None, **options):
    """The model tries the seats in turn, and answers with the result. `then` follows the agent."""
    runs = []

    def model(messages, info):
        last = messages[-1].parts[-1]
        if isinstance(last, ToolReturnPart) and last.outcome != "retried":
            return ModelResponse([TextPart(last.content)])
        return ModelResponse([ToolCallPart("book", {"seat": str(len(messages) // 2 + 1)})])

    kind = Free if "field" in validators else int

    async def book(seat: kind):
        booked.append(seat)
        if how == "error" and current_job().attempt == 1:
            raise ConnectionError("the confirmation is lost")
        return f"seat {seat}"

    def check(ctx, seat):
        must(seat not in TAKEN, None, ModelRetry)

    tool = Tool(book, args_validator=check if "function" in validators else None, **options)
    agent = Agent(FunctionModel(model), tools=[tool], capabilities=[AgentHubDurability(answerers=answerers)])

    async def handler(task, job):
        output = (await agent.run("Book.")).output
        then()
        await end_first_run(job, runs, how)
        return await job.step("confirm", lambda: output)

    return handler


VALIDATORS = [["field"], ["function"], ["field", "function"]]


@pytest.mark.parametrize("how", ["retry", "sleep"])
@pytest.mark.parametrize("validators", VALIDATORS)
@pytest.mark.parametrize("crash_after", [None, 2, 3])
def test_a_call_with_a_result_stays_valid(work, booked, how, validators, crash_after):
    handler = booking_handler(booked, validators=validators, how=how)
    assert work(handler, crash_after=crash_after).text() == "seat 1"
    assert booked == [1]


@pytest.mark.parametrize("validators", VALIDATORS)
@pytest.mark.parametrize(("answer", "text"), [(True, "seat 1"), (False, "The tool call was denied.")])
def test_an_answered_call_stays_valid(work, booked, validators, answer, text):
    def answerers(request):
        return [f"group:row-{request.arguments['seat'] // 10}"]

    options = {"validators": validators, "requires_approval": True, "answerers": answerers}
    handler = booking_handler(booked, how="sleep", then=lambda: TAKEN.add(1), **options)
    assert work(handler, answers=[answer]).text() == text
    assert booked == [1] * answer


@pytest.mark.parametrize("retries", [0, 1])
def test_a_failed_call_whose_arguments_have_become_invalid_holds_the_task(work, booked, retries):
    with pytest.raises(AssertionError, match=HELD):
        work(booking_handler(booked, how="error", max_retries=retries))
    assert booked == [1]


@pytest.mark.parametrize("how", ["retry", "sleep"])
@pytest.mark.parametrize("validators", VALIDATORS)
@pytest.mark.parametrize("asks", [False, True])
def test_arguments_that_an_earlier_run_has_rejected_stay_rejected(work, booked, how, validators, asks):
    TAKEN.add(1)
    handler = booking_handler(
        booked, validators=validators, how=how, then=lambda: TAKEN.discard(1), requires_approval=asks
    )
    assert work(handler, answers=[True] * asks).text() == "seat 2"
    assert booked == [2]


def paying_beside(error, paid):
    """The thread of `pay` ends only after the other tool has raised the error."""
    is_paying, errors = threading.Event(), [error]

    def pay():
        is_paying.set()
        threading.Event().wait(0.3)
        paid.append(40)

    async def check():
        if errors:
            await asyncio.to_thread(is_paying.wait, 10)
            raise errors.pop()

    return durable(Script([call("pay", "a"), call("check", "b")], ["Done."]), tools=[pay, check], retries=0)


@pytest.mark.parametrize("error", [RetryLater(0.001), ConnectionError("reset")])
def test_a_tool_in_a_thread_is_recorded_if_a_parallel_tool_raises(work, error):
    agent = paying_beside(error, paid := [])

    assert work(answering(agent)).text() == "Done."
    assert paid == [40]


@pytest.mark.parametrize("error", [ValueError("no stock"), ModelRetry("no stock")])
@pytest.mark.parametrize("inside_step", [False, True])
def test_a_handler_that_has_caught_the_error_beside_such_a_tool_replays(run, error, inside_step):
    agent = paying_beside(error, paid := [])

    async def buy(job):
        with pytest.raises(Exception, match="no stock|max retries"):
            await agent.run("Buy.")
        before = await job.step("count", lambda: len(paid))
        await job.sleep(0.001)
        return before

    async def handler(task, job):
        return await (job.step("buy", lambda: buy(job)) if inside_step else buy(job))

    assert run(handler, defaults={"on_change": "hold"}).output == "1"
    assert paid == [40]


def test_a_response_stays_if_such_a_tool_has_paid_beside_an_invalid_call(work):
    agent = paying_beside(ModelRetry("no stock"), paid := [])
    assert work(answering(agent), check=False).outcome == "failed"
    assert paid == [40]


def correcting(paid, first, *, how, check=None, **options):
    """The model calls `pay` with `first`, and then with 40 under the same id."""
    runs, model = [], Script([call("pay", "call_0", euros=first)], [call("pay", "call_0", euros=40)], ["Done."])

    async def pay(euros: Free):
        if how == "error" and current_job().attempt == 1:
            raise ConnectionError("the bank is away")
        paid.append(euros)

    agent = durable(model, tools=[Tool(pay, args_validator=check, **options)])

    async def handler(task, job):
        output = (await agent.run("Pay.")).output
        TAKEN.clear()
        await end_first_run(job, runs, how)
        return await job.step("confirm", lambda: output)

    return handler


@pytest.mark.parametrize("how", ["retry", "sleep", "error"])
@pytest.mark.parametrize("first", ["forty", 39])
@pytest.mark.parametrize("check", [None, lambda ctx, euros: None])
@pytest.mark.parametrize("asks", [False, True])
def test_a_call_that_is_corrected_under_the_same_id_runs_once(work, booked, how, first, check, asks):
    TAKEN.add(39)
    handler = correcting(booked, first, how=how, check=check, requires_approval=asks)
    assert work(handler, answers=[True] * asks).text() == "Done."
    assert booked == [40]


def test_a_corrected_call_runs_once_in_a_journal_without_rejections(work, booked, monkeypatch):
    monkeypatch.setattr("agenthub.frameworks.pydantic_ai._model_steps.take_rejections", lambda run: {})
    assert work(correcting(booked, "forty", how="sleep")).text() == "Done."
    assert booked == [40]


def test_a_rejected_call_does_not_get_the_approval_of_an_equal_later_one(work, booked):
    def check(ctx, euros):
        must(ctx.run_step > 1, None, ModelRetry)

    handler = correcting(booked, 40, how="sleep", check=check, requires_approval=True)
    assert work(handler, answers=[True]).text() == "Done."
    assert booked == [40]


@pytest.mark.parametrize("first", [39, 40])
def test_a_call_that_is_rejected_after_its_approval_is_corrected_under_the_same_id(work, booked, first):
    def check(ctx, euros):
        must(ctx.run_step > 1 or not ctx.tool_call_approved, None, ModelRetry)

    handler = correcting(booked, first, how="sleep", check=check, requires_approval=True)
    assert work(handler, answers=[True, True]).text() == "Done."
    assert booked == [40]


def offering(output):
    """A model that always gives this output."""

    def respond(messages, info):
        return ModelResponse(
            [ToolCallPart("final_result", output) if info.output_tools else TextPart(json.dumps(output))]
        )

    return FunctionModel(respond, profile={"supports_json_schema_output": True})


def escalating(model, kinds):
    """Asks a person in any case, so that only the response tells the paths apart."""
    runs = []

    async def handler(task, job):
        agent = durable(model, output_type=kinds[-1 if runs else 0])
        runs.append(1)
        try:
            outcome = str((await agent.run("Plan.")).output.hour)
        except UnexpectedModelBehavior:
            outcome = "invalid"
        await job.ask("Continue?", answer=object)
        return outcome

    return handler


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("hour", [int, Free])
@pytest.mark.parametrize("edit", ["description", "optional field"])
def test_an_output_that_was_never_valid_is_not_held_after_a_harmless_edit(work, mode, hour, edit):
    edits = {"description": {"hour": (hour, Field(description="In digits."))}, "optional field": {"room": (str, "A")}}
    kinds = [create_model("Slot", **{"hour": (hour, ...)} | each) for each in ({}, edits[edit])]
    handler = escalating(offering({"hour": "about nine"}), [MODES[mode](each) for each in kinds])
    assert work(handler, answers=[True]).text() == "invalid"


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    "fields",
    [{"description": (str, ...)}, {"hour": (int, Field(gt=9))}, {"room": (int, 1)}, {"größe": (int, 1)}],
    ids=["required", "constraint", "optional", "escaped"],
)
def test_an_edit_that_rejects_an_accepted_output_holds_the_task(work, mode, fields):
    kinds = [create_model("Slot", **{"hour": (int, ...)} | each) for each in ({}, fields)]
    handler = escalating(offering({"hour": 9, "room": "A", "größe": "L"}), [MODES[mode](each) for each in kinds])
    with pytest.raises(AssertionError, match=HELD):
        work(handler, answers=[True])
