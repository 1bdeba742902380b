"""Holds the model's text back while input guardrails run beside the model."""

from agenthub._workers.job import Job


class Output:
    def __init__(self, job: Job, guardrails: int) -> None:
        self._job, self._guardrails = job, guardrails
        self._held = ""

    @property
    def is_open(self) -> bool:
        return self._guardrails <= 0

    async def note_passed_guardrail(self) -> None:
        self._guardrails -= 1
        await self.emit("")

    async def emit(self, text: str) -> None:
        self._held += text
        if self._held and self.is_open:
            text, self._held = self._held, ""
            await self._job.emit(text)
