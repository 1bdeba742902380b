"""A decorated function, with the arguments for `Hub.work`."""

import copy
import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypedDict

from agenthub._app.signatures import Signature, signature_of
from agenthub._base.arguments import checked_count, checked_texts
from agenthub._base.docstrings import docstring_of
from agenthub._hub import Hub
from agenthub._queries.cards import build_card
from agenthub._steps.handler_options import NO_OPTIONS, OnChangeOption
from agenthub._steps.retry_policy import RetryOption, Timeout
from agenthub._tasks.contracts import Contract, Target, check_readable, mailbox_of
from agenthub._workers.emitting import is_async
from agenthub._workers.job import Job
from agenthub._workers.worker import Worker


class WorkOptions(TypedDict, total=False):
    """The options of `Hub.work` that a signature does not give."""

    concurrency: int
    types: Sequence[str]
    description: str
    examples: Sequence[str]
    tags: Sequence[str]
    a2a_card: Mapping[str, Any]
    step_retry: RetryOption
    step_timeout_s: Timeout
    on_change: OnChangeOption
    version: int | None


@dataclass(frozen=True)
class AppHandler:
    """A handler of an `App`."""

    mailbox: str
    function: Callable[..., object]
    """The decorated function."""
    signature: Signature
    options: WorkOptions
    contract: Contract[Any, Any] | None = None

    def attach(self, hub: Hub, hub_options: Mapping[str, Any] | None = None) -> Worker:
        """Works on the mailbox with `hub.work`. An async handler needs a running event loop."""
        signature = self.signature
        options: dict[str, Any] = {**self.options, **shared_options(hub_options or {}), **shared_options(self.options)}
        if self.contract:
            # The annotations describe the sides that the contract leaves open.
            contract = copy.copy(self.contract)
            contract.input, contract.output = signature.input, signature.output
            return hub.work(contract, self._adapted(), **options)
        return hub.work(self.mailbox, self._adapted(), input=signature.input, output=signature.output, **options)

    def _adapted(self) -> Callable[[Any, Job], object]:
        function, signature = self.function, self.signature

        def call(received: Any, job: Job) -> object:
            value = signature.read(received)
            return function(value, job) if signature.takes_job else function(value)

        async def call_async(received: Any, job: Job) -> object:
            returned = call(received, job)
            return await returned if inspect.iscoroutine(returned) else returned

        return call_async if is_async(function) else call


def handler_of(
    target: Target, function: Callable[..., object], options: WorkOptions, local_names: Mapping[str, Any]
) -> AppHandler:
    """Checks everything that needs no broker. Raises TypeError or ValueError."""
    if unknown := sorted(options.keys() - WorkOptions.__optional_keys__):
        raise TypeError(f"unknown option {unknown[0]}; the options are {', '.join(WorkOptions.__annotations__)}")
    if not callable(function):
        raise TypeError("it must be a function")
    signature = signature_of(function, local_names)
    if isinstance(target, Contract):
        check_readable(target)
        signature = signature.with_schemas(target.input, target.output)
    if docstring := docstring_of(function):
        options = {"description": docstring, **options}
    elif signature.takes_plain_payload:
        # A card without a schema replaces that of an earlier version, whose input may have been JSON.
        options = {"description": "", **options}
    checked_count(options.get("concurrency", 0), "concurrency")
    checked_texts(options.get("types"), "types")
    NO_OPTIONS.overridden(**shared_options(options))
    build_card(
        options.get("description"), options.get("examples"), options.get("tags"), None, None, options.get("a2a_card")
    )
    return AppHandler(
        mailbox_of(target), function, signature, options, target if isinstance(target, Contract) else None
    )


def shared_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """The options that are set, of those that both an app and a handler have."""
    names = "on_change", "version", "step_retry", "step_timeout_s"
    return {name: options[name] for name in names if options.get(name) is not None}


def name_of(function: object) -> str:
    return getattr(function, "__qualname__", None) or repr(function)
