"""Gives a program the events of a finished stream in their recorded order with the outcomes of its own calls."""

import asyncio
import json
from collections.abc import Callable
from typing import Any

from agenthub._steps.notes import without_note
from agenthub._workers.job import Job
from agenthub.frameworks._shared.refusals import run_of
from agenthub.frameworks._shared.steps import next_step_id
from agenthub.frameworks.openai_agents._events import EXTRAS, Json, stored_events
from agenthub.v1 import task_pb2

# An entry of this type says how many outcomes the program has got since the beginning of the stream.
OUTCOMES = "agenthub.outcomes"
# The pause after an outcome. No pause is long enough for every reaction.
REACTION_S = 0.02


class StreamReplay:
    """Create it outside the model's step.

    A program may check the text with another agent while the model still writes. That agent's steps then end before
    the model's step does, so a replay can't wait for that step's result before it gives the events.
    """

    def __init__(self, job: Job) -> None:
        run = run_of(job)
        with run.lock:
            (scope := run.call_scope()).prepare()
        self._job, self._order = job, scope.turns.order
        self._first = self._noted = self._order.handed

    def note_start(self) -> None:
        """Called in the step, before the program gets its first event.

        The program's reactions may get records before the step does. After a crash, the step must not count as new.
        """
        run = run_of(self._job)
        with run.lock:
            # Without a name and a key, the marker does not oblige a later run to repeat the step.
            run.recorder.mark(run.scope().id, "step")

    def note_outcomes(self, stored: list[Json]) -> None:
        if self._order.handed != self._noted:
            self._noted = self._order.handed
            stored.append({"type": OUTCOMES, "count": self._noted - self._first})

    async def feed(self, key: str, step: Callable[[], Any], on_event: Callable[[Any], None]) -> Any:
        """Returns the result of the step, after its recorded events."""
        recorded = run_of(self._job).journal.steps.get(next_step_id(self._job, "model", key))
        if not recorded or recorded.error:
            return await step()
        response, _ = without_note(json.loads(task_pb2.Content.FromString(recorded.result).json))
        result = asyncio.create_task(step())
        try:
            for entry in response.get(EXTRAS, {}).get("events", ()):
                if entry["type"] != OUTCOMES:
                    for event in stored_events([entry]):
                        on_event(event)
                    continue
                while self._order.handed - self._first < entry["count"] and not result.done():
                    await asyncio.wait([result], timeout=REACTION_S)
                await asyncio.sleep(REACTION_S)
            return await result
        finally:
            result.cancel()
