"""Reads the finish reason from the provider's client, because the SDK drops that reason."""

import contextlib
import functools
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

import agents
import openai
from openai.types.chat import ChatCompletion
from openai.types.responses import Response

from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.finish_reasons import reported_failure
from agenthub.frameworks._shared.private_names import imported_class, require, unsupported
from agenthub.frameworks.openai_agents._internals import SDK, litellm_classes
from agenthub.frameworks.openai_agents._proxies import Proxy

PROCESS = "_process_response_data"


@dataclass
class Responses:
    """What the clients have received during one call of a model."""

    is_of_sdk: bool
    """A model of the program may read a response's bytes, or abandon a stream for another provider."""
    reasons: list[object] = field(default_factory=list)
    expects_data: bool = False
    has_data: bool = False

    def require_data(self) -> None:
        """Call if the model has given an output."""
        if self.expects_data and not self.has_data:
            raise unsupported("openai", PROCESS)


current_responses: ContextVar[Responses | None] = ContextVar("agenthub.current_responses", default=None)


@contextlib.contextmanager
def checking_finish_reason(model: object) -> Iterator[Responses]:
    """Only the last response counts, because the program's own model may retry or fall back."""
    require("openai", openai.AsyncOpenAI, PROCESS, "request")
    observe_openai_client()
    is_of_sdk = type(model) in (agents.OpenAIChatCompletionsModel, agents.OpenAIResponsesModel)
    with setting(current_responses, responses := Responses(is_of_sdk)):
        yield responses
    if failure := reported_failure(*responses.reasons[-1:]):
        raise agents.ModelBehaviorError(failure.message) from (ConnectionError() if failure.is_outage else None)


def note_reason(reason: object) -> None:
    if reason and (responses := current_responses.get()):
        responses.reasons.append(reason)


@functools.cache
def observe_openai_client() -> None:
    """The private method gets the JSON of each response and of each chunk, also behind a model of the program.

    `request` shows whether the client still calls that method.
    """
    client: Any = openai.AsyncOpenAI
    process, request = getattr(client, PROCESS), client.request

    @functools.wraps(process)
    def processing(*args: object, **kwargs: object) -> object:
        if "data" in kwargs and (responses := current_responses.get()):
            responses.has_data = True
        match kwargs.get("data"):
            case (
                {"choices": [{"finish_reason": reason}, *_]}
                | {"object": "response", "status": reason}
                | {"response": {"status": reason}}
            ):
                note_reason(reason)
        return process(*args, **kwargs)

    @functools.wraps(request)
    async def requesting(*args: object, **kwargs: object) -> object:
        result = await request(*args, **kwargs)
        if responses := current_responses.get():
            responses.expects_data |= responses.is_of_sdk or isinstance(result, ChatCompletion | Response)
        return result

    setattr(client, PROCESS, processing)
    client.request = requesting


async def observed_response(model: Any, request: dict[str, Any]) -> Any:
    """LiteLLM has its own clients. It replaces a failure with "stop", but keeps the provider's reason."""
    kinds: tuple[Any, ...] = litellm_classes()
    if not (isinstance(model, kinds) and (method := getattr(model.get_response, "__func__", None))):
        return await model.get_response(**request)
    require(SDK, model, "_fetch_response")
    require_native_reason()
    is_observed = False

    async def observed(*args: object, **kwargs: object) -> object:
        nonlocal is_observed
        response = await model._fetch_response(*args, **kwargs)  # noqa: SLF001
        for choice in getattr(response, "choices", ())[:1]:
            note_reason(native_reason(choice) or choice.finish_reason)
        is_observed = True
        return response

    response = await method(Proxy(model, _fetch_response=observed), **request)
    # The method of a subclass may answer without a request.
    if not is_observed and method is kinds[0].get_response:
        raise unsupported(SDK, "_fetch_response")
    return response


def native_reason(choice: object) -> object:
    return (getattr(choice, "provider_specific_fields", None) or {}).get("native_finish_reason")


def require_native_reason() -> None:
    """LiteLLM sets the field only for a reason that it has replaced, so a response can't show that it is gone."""
    for kind in imported_class("litellm", "litellm", "Choices"):
        failed = kind(finish_reason="error")
        if (native_reason(failed) or failed.finish_reason) != "error":
            raise unsupported("litellm", "native_finish_reason")
