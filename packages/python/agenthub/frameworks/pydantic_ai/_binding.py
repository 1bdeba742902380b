"""What the capability learns from its agent, and what it tells Pydantic AI about that agent."""

from collections.abc import Sequence
from typing import Any

from pydantic_ai import Agent
from pydantic_ai.agent import AbstractAgent, WrapperAgent
from pydantic_ai.capabilities import AbstractCapability, CombinedCapability, WrapperCapability

from agenthub.frameworks.pydantic_ai._toolsets import Toolset

RUN_MODEL_ID = "agenthub-run-model"


class AgentView(WrapperAgent[Any, Any]):
    """The agent with the toolsets to register. It always has a model, because a run can bring its own."""

    def __init__(self, agent: AbstractAgent[Any, Any], *toolsets: Toolset, with_capabilities: bool = True) -> None:
        super().__init__(agent)
        self._registered, self._with_capabilities = toolsets, with_capabilities

    @property
    def root_capability(self) -> CombinedCapability[Any]:
        return self.wrapped.root_capability if self._with_capabilities else CombinedCapability([])

    @property
    def toolsets(self) -> Sequence[Toolset]:
        return self._registered

    @property
    def model(self) -> Any:
        return self.wrapped.model or RUN_MODEL_ID


class OutputValidators:
    """Notes the calls of `output_validator`. An agent does not list its validators, and others need no output step."""

    def __init__(self, agent: AbstractAgent[Any, Any], capability: AbstractCapability[Any]) -> None:
        self.functions: list[object] = []
        # A capability that is given to a run comes too late to see the calls.
        self.may_exist = not any(each is capability for each in agent.root_capability.capabilities)
        if isinstance(agent, Agent) and not self.may_exist:
            self._register = agent.output_validator
            vars(agent)["output_validator"] = self._note

    def _note(self, function: Any, /) -> Any:
        self.may_exist = True
        self.functions.append(function)
        return self._register(function)


def capabilities_in(root: AbstractCapability[Any] | None) -> list[AbstractCapability[Any]]:
    found: list[AbstractCapability[Any]] = []
    if root:
        root.apply(found.append)
    return found


def is_wrapped(capability: AbstractCapability[Any], agent: AbstractAgent[Any, Any]) -> bool:
    """Whether the capability is inside another one, where it can't be joined by an outermost capability."""

    def holds(outer: AbstractCapability[Any]) -> bool:
        inner = capabilities_in(outer.wrapped) if isinstance(outer, WrapperCapability) else []
        return any(each is capability or holds(each) for each in inner)

    return any(map(holds, capabilities_in(agent.root_capability)))
