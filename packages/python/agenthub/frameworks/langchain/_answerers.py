"""Tells `run_turn` that its graph has an agent with `answerers`, so that no interrupt is open to everyone."""

from typing import Annotated, Any, NotRequired, Self

from langchain.agents.middleware.types import AgentState, PrivateStateAttr
from langgraph.channels import UntrackedValue

from agenthub._workers.job import Job
from agenthub.frameworks._shared.refusals import run_of
from agenthub.frameworks.langchain._listener import current_listener

HAS_ANSWERERS = "agenthub_has_answerers"


class AnswerersMark(UntrackedValue[Any]):
    """A channel without a value. An agent may continue at a checkpoint after all hooks, but always loads its channels."""

    def from_checkpoint(self, checkpoint: Any) -> Self:
        if (listener := current_listener.get()) and listener.is_in_turn:
            note_answerers(listener.job)
        return super().from_checkpoint(checkpoint)


class RestrictedState(AgentState[Any]):
    """The state of an agent with `answerers`."""

    agenthub_has_answerers: NotRequired[Annotated[bool, AnswerersMark, PrivateStateAttr]]


def note_answerers(job: Job) -> None:
    vars(run_of(job))[HAS_ANSWERERS] = True


def has_answerers(job: Job) -> bool:
    return HAS_ANSWERERS in vars(run_of(job))
