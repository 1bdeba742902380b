"""Decides what a run of an agent emits, and emits it."""

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Literal, get_args

from agenthub._base.arguments import invalid
from agenthub._base.digests import digest
from agenthub._base.futures import HubFuture
from agenthub._workers.job import Job
from agenthub._workers.output import READY
from agenthub.chat._output import emit_part
from agenthub.chat._request import TURN_ID
from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.parts import Blocks, Chunk
from agenthub.frameworks._shared.refusals import began_in_version_1, run_of

OutputMode = Literal["text", "parts", "none"]
StreamOption = Literal["always", "auto"] | None


@dataclass(frozen=True, eq=False)
class OutputBlock:
    """One use of `run_output`."""

    mode: OutputMode


current_block: ContextVar[OutputBlock | None] = ContextVar("agenthub.run_output", default=None)
block_around_step: ContextVar[OutputBlock | None] = ContextVar("agenthub.run_output.step", default=None)
"""The block around the running step of an adapter. It does not show what that step runs, such as another agent."""


@contextlib.contextmanager
def run_output(output: OutputMode) -> Iterator[None]:
    """Replaces the option `output` for the agent runs that start in the block.

    `with run_output("text"):` shows one run of a shared agent, without the agents inside that run. "none" hides them all.
    """
    check_output(output)
    with setting(current_block, OutputBlock(output)):
        yield


def check_output(output: object) -> None:
    if output not in get_args(OutputMode):
        raise invalid("output", '"text", "parts" or "none"', output)


class Output:
    """`outer` belongs to the run whose tool, guardrail or hook has started this one."""

    def __init__(self, job: Job, option: OutputMode | None, outer: "Output | None" = None) -> None:
        self.job, self._block = job, current_block.get()
        outer_blocks = block_around_step.get(), outer and outer._block  # noqa: SLF001
        if self._block and (self._block.mode == "none" or self._block not in outer_blocks):
            option = self._block.mode
        self.chosen: OutputMode | None = option
        """What the program has asked for."""
        mode = option or "none"
        # The recorded steps of replay version 1 have only text.
        self.mode: OutputMode = "text" if mode == "parts" and began_in_version_1(job) else mode

    @property
    def has_text(self) -> bool:
        return self.mode != "none"

    @property
    def has_parts(self) -> bool:
        return self.mode == "parts"

    def forces_stream(self, option: StreamOption) -> bool:
        """Whether a plain request of the program is sent as a stream, so that readers get its text at once."""
        return self.has_text and (option != "auto" or bool(TURN_ID.fullmatch(self.job.task.id)))

    def emit(self, *chunks: Chunk) -> HubFuture[None]:
        """Emits those of the chunks that the mode has."""
        room = READY
        for chunk in chunks:
            if not isinstance(chunk, str):
                room = emit_part(self.job, chunk) if self.has_parts else room
            elif chunk and self.has_text:
                room = self.job.emit(chunk)
        return room

    def blocks(self, name: str = "") -> Blocks:
        """Their ids differ from those of other steps. Concurrent blocks outside steps need a `name`."""
        return Blocks(digest(run_of(self.job).scope().id, name)[:8] if self.has_parts else "")
