"""The handlers of ../../python-journals.test.ts whose tasks release 0.8.0 begins without `defaults`.

That release then retries most errors of hooks, stores state whole, and hashes large deps thoroughly.
"""

import asyncio
import sys
from dataclasses import dataclass, field

from agenthub import Hub

when = sys.argv[1]
# The model calls the tool `note` so often, and then answers.
CALLS = 2


@dataclass
class Case:
    text: str = ""
    notes: list[str] = field(default_factory=list)

    def note(self) -> str:
        self.notes.append(f"{self.text[100:101]} {when}".ljust(2000))
        return "noted"

    def summary(self):
        return [each.strip() for each in self.notes]


def check(refuses):
    """With its cause, the error is no refusal for the inference."""
    if refuses:
        raise ValueError("refused") from KeyError()


def serve(run):
    """`run(prompt, case, refuses)` runs an agent that declares `notes`, and whose hook calls `check(refuses)`."""

    async def large(task, job):
        """Two runs whose deps have equal samples. They start in the other order after the upgrade."""
        names = "ab" if when == "before" else "ba"
        cases = {name: Case("." * 100 + name + "." * 2_000_000) for name in names}
        for case in cases.values():
            await run("First.", case, False)
        await job.ask("go on?", answer=object)
        for case in cases.values():
            await run("Second.", case, False)
        return {name: case.summary() for name, case in cases.items()}

    async def hook_has_passed(task, job):
        await run("Note.", case := Case(), job.attempt == 1)
        await job.ask("go on?", answer=object)
        return case.summary()

    async def hook_has_failed(task, job):
        if job.attempt == 2:
            await job.ask("go on?", answer=object)
        await run("Note.", case := Case(), when == "before")
        return case.summary()

    async def hook_was_caught(task, job):
        try:
            outcome = [await run("Note.", Case(), when == "before")]
        except ValueError as error:
            outcome = [error.args[0], await job.step("fallback", lambda: f"fallback {when}")]
        await job.ask("go on?", answer=object)
        return outcome

    async def three_runs(task, job):
        cases = Case(), Case(), Case()
        for case in cases:
            if case is cases[-1]:
                await job.ask("go on?", answer=object)
            await run("Note.", case, False)
        await job.sleep(0.001)
        return [note for case in cases for note in case.summary()]

    async def main():
        async with Hub() as hub:
            for handler in large, hook_has_passed, hook_has_failed, hook_was_caught, three_runs:
                hub.work(handler.__name__, handler)
            await hub.wait_closed()

    asyncio.run(main())
