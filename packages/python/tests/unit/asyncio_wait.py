"""Passes futures of the SDK to `asyncio.wait`. Needs only the standard library, so that each Python can run it."""

import asyncio
import sys
import threading
from pathlib import Path
from types import ModuleType

# Skips the package's `__init__`, which imports gRPC.
sys.modules["agenthub"] = package = ModuleType("agenthub")
package.__path__ = [str(Path(__file__).parents[2] / "agenthub")]

from agenthub._base.futures import HubFuture


async def main():
    # Debug mode would also warn of a callback that a busy machine delays.
    asyncio.get_running_loop().slow_callback_duration = float("inf")
    first, second = HubFuture(), HubFuture()
    assert await asyncio.wait([first], timeout=0) == (set(), {first})
    asyncio.get_running_loop().call_soon(threading.Thread(target=first.set_result, args=["done"]).start)
    assert await asyncio.wait([first, second], timeout=20, return_when=asyncio.FIRST_COMPLETED) == ({first}, {second})
    assert not second._callbacks._waiting
    print(await first)


# In debug mode, asyncio refuses calls from other threads.
asyncio.run(main(), debug=True)
