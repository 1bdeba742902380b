"""What the Python agents of ../booking.ts share."""

import asyncio
import json
import os
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated, Any
from urllib.request import urlopen

from pydantic import AfterValidator, BaseModel

from agenthub import App, current_job

# Each call that hangs until the kill occupies a thread.
THREADS = ThreadPoolExecutor(100)


def shop(action: str, value: str, key: str = "") -> Any:
    """Blocks, because Pydantic has no asynchronous validators."""
    with urlopen(f"{os.environ['SHOP_URL']}/{action}", json.dumps({"value": value, "key": key}).encode()) as response:
        return json.load(response)


def check(value: str) -> str:
    if not shop("check", value):
        raise ValueError("is taken")
    return value


class Delivery(BaseModel):
    slot: Annotated[str, AfterValidator(check)]


class ChangingDelivery(BaseModel):
    slot: str
    if os.environ["IS_DEPLOYED"] == "true":
        receipt: str


class CheckedChangingDelivery(ChangingDelivery):
    slot: Annotated[str, AfterValidator(check)]


OUTPUTS = {"checked": Delivery, "changing": ChangingDelivery, "both": CheckedChangingDelivery}


async def pay(seat: Annotated[str, AfterValidator(check)]) -> str:
    """Pays for a seat."""
    shop("effect", seat, current_job().step_key)
    return "paid"


async def wait() -> str:
    """Waits for an hour."""
    await current_job().sleep(3600)
    return "waited"


def app_of(create_agent: Callable[[type[BaseModel], bool], Callable[[str], Awaitable[Any]]]) -> App:
    """`create_agent` gets the type of the output, and whether the framework retries an invalid output."""
    app = App()
    agents = {
        (name, retries): create_agent(kind, retries) for name, kind in OUTPUTS.items() for retries in (False, True)
    }

    async def handle(task: Any, job: Any) -> str:
        order = task.json()
        delivery = await agents[order["output"], order["retries"]](task.id)
        await job.step("deliver", lambda: shop("effect", delivery.slot, current_job().step_key))
        if order["sleeps"]:
            await job.sleep(3600)
        if not await asyncio.get_running_loop().run_in_executor(THREADS, shop, "finish", task.id):
            raise RuntimeError("the shop is closed")
        return delivery.slot

    app.handler("type:hold", concurrency=100)(handle)
    app.handler("type:continue", concurrency=100, on_change="continue")(handle)
    return app
