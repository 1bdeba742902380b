"""The part of a case's program that is the same for all frameworks."""

import asyncio
from functools import partial

from pydantic import BaseModel

from agenthub import current_job
from agenthub._tasks.failures import chain_of, is_suspension

TIMEOUT_S = 40
PASSING = "a passing error"


class Receipt(BaseModel):
    total: int


def is_approved(tool, arguments):
    return "2" not in str(arguments)


def is_passing(error):
    """Whether the error is the disturbance, which a program leaves to its next attempt."""
    return any(
        PASSING in str(each) or any(map(is_passing, getattr(each, "exceptions", ()))) for each in chain_of(error)
    )


def tools_of(builder, world, name):
    """The functions that the agent with this name gets as tools."""

    def pay(euros: int) -> str:
        """Pays."""
        world.reach_service()
        world.effect("paid", name, euros)
        return f"Paid {euros}."

    async def pay_async(euros: int) -> str:
        """Pays."""
        return pay(euros)

    async def look() -> str:
        """Looks."""
        world.effect("looked")
        return "Found."

    async def slow() -> str:
        """Takes long."""
        if world.dawdle():
            await asyncio.Event().wait()
        return "At last."

    async def delegate() -> str:
        """Asks the second agent."""
        return await run_second(builder, world)

    pay_async.__name__ = "pay"
    payment = pay if world.case.sync_tools else pay_async
    return [payment, look, slow, delegate] if name == "main" else [payment]


async def run_second(builder, world):
    return await builder.run_second(world, tools_of(builder, world, "second"))


async def outcome_of(world, agent_run):
    """Returns the agent's output or the name of its error, and whether it has failed."""
    try:
        return await agent_run, False
    except Exception as error:
        if is_passing(error) or is_suspension(error) or (world.durable and current_job().aborted.is_set()):
            raise
        return type(error).__name__, True


async def run_main(builder, world):
    output, has_failed = await outcome_of(world, builder.run_main(world, tools_of(builder, world, "main")))
    world.has_main_ended = True
    if has_failed and world.case.fallback == "handler":
        await act(world, "paid by the fallback")
    return output


async def act(world, name):
    async def effect():
        world.reach_service()
        world.effect(name)

    await (current_job().step(name, effect, retry=False) if world.durable else effect())


def program_of(builder):
    async def program(world):
        def second():
            return outcome_of(world, run_second(builder, world))

        case, main = world.case, partial(run_main, builder, world)
        world.begin_run()
        if case.second_agent == "beside":
            outputs = await asyncio.gather(main(), second())
        else:
            outputs = [await main(), case.second_agent == "after" and await second()]
        if world.durable and case.wait:
            await (
                current_job().ask("Continue?", answer=object) if case.wait == "question" else current_job().sleep(3600)
            )
        await act(world, "reported")
        world.reach_service()
        return outputs

    return program
