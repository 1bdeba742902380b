"""What the clients of both systems share: the result of a step, and the measurement of a closed loop."""

import asyncio
import itertools
import math
import os
import statistics
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

Options = dict[str, Any]

# Random, so that PostgreSQL can't compress it to nothing.
RESULT = {"role": "assistant", "content": os.urandom(1000).hex()}


class Meter:
    """Counts the operations that end between the warm-up and the end. Thread-safe."""

    def __init__(self, options: Options) -> None:
        self._warm_s, self._measure_s = options["warmMs"] / 1000, options["measureMs"] / 1000
        # The warm-up begins when the tasks have started and have their connections, however long that takes.
        self._starting = itertools.count(2 * options["tasks"], -1)
        self._from = self._until = math.inf
        self._latencies: list[float] = []
        self._first_cpu_s = self._last_cpu_s = 0.0

    @property
    def is_over(self) -> bool:
        return time.perf_counter() > self._until

    def timed(self, count: int) -> Iterator[None]:
        """Yields `count` times, unless the time is over, and measures the body of the caller's loop."""
        for _ in range(count):
            started = time.perf_counter()
            yield
            if (now := time.perf_counter()) > self._until:
                return
            if now >= self._from:
                self._latencies.append(now - started)
                self._last_cpu_s = time.process_time()
                self._first_cpu_s = self._first_cpu_s or self._last_cpu_s
            elif next(self._starting) == 0:
                self._from, self._until = now + self._warm_s, now + self._warm_s + self._measure_s

    def figures(self) -> dict[str, float]:
        if not (count := len(self._latencies)):
            raise RuntimeError("no operation has ended in the measured time")
        return {
            "perSecond": count / self._measure_s,
            "p50Ms": statistics.median(self._latencies) * 1000,
            "cpuUs": (self._last_cpu_s - self._first_cpu_s) / count * 1e6,
        }


async def keep_running(options: Options, meter: Meter, run_task: Callable[[], Awaitable[object]]) -> None:
    """Keeps `tasks` tasks running until the time is over."""

    async def repeat() -> None:
        while not meter.is_over:
            await run_task()

    await asyncio.gather(*(repeat() for _ in range(options["tasks"])))
