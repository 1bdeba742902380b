"""validators.py before|after: handlers of ../../python-journals.test.ts whose results depend on validators."""

import asyncio
import sys

from pydantic import BaseModel, field_validator
from pydantic_ai import Agent, ModelResponse, TextPart, ToolCallPart, ToolReturnPart
from pydantic_ai.models.function import FunctionModel

from agenthub import Hub
from agenthub.frameworks.pydantic_ai import AgentHubDurability

when = sys.argv[1]


class Slot(BaseModel):
    hour: int
    chosen: str


class FreeSlot(Slot):
    @field_validator("hour")
    @classmethod
    def is_free(cls, hour: int) -> int:
        if hour == 9 and when == "before":
            raise ValueError("That is taken.")
        return hour


class RoomSlot(Slot):
    room: str


class Price(BaseModel):
    amount: int

    @field_validator("amount")
    @classmethod
    def to_euros(cls, cents: int) -> int:
        return cents // 100


def agent_of(model, **options):
    return Agent(FunctionModel(model), capabilities=[AgentHubDurability(output="none")], **options)


async def rejected(task, job):
    def book(slot: FreeSlot) -> str:
        return f"{slot.hour} {when}"

    def propose_two_hours(messages, info):
        hour = 9 + len(messages) // 2
        call = ToolCallPart("book", {"hour": hour, "chosen": when}, f"at {hour}")
        return ModelResponse([call if hour <= 10 else TextPart("Done.")])

    result = await agent_of(propose_two_hours, tools=[book]).run("Book a slot.")
    await job.ask("go on?", answer=object)
    return [part.content for each in result.all_messages() for part in each.parts if isinstance(part, ToolReturnPart)]


async def changed_type(task, job):
    def propose(messages, info):
        return ModelResponse([ToolCallPart(info.output_tools[0].name, {"hour": 9, "chosen": when})])

    await agent_of(propose, output_type=Slot if when == "before" else RoomSlot).run("Choose a slot.")
    await job.ask("go on?", answer=object)


def converted(task, job):
    def quote() -> Price:
        return Price(amount=50_000 if when == "before" else 0)

    price = job.step("quote", quote)
    job.ask("go on?", answer=object)
    return price.amount


async def main():
    async with Hub() as hub:
        for handler in rejected, changed_type, converted:
            hub.work(handler.__name__, handler, **({"defaults": "0.7"} if when == "before" else {}))
        await hub.wait_closed()


asyncio.run(main())
