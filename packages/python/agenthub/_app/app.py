"""The application object."""

import asyncio
import contextlib
import inspect
from collections.abc import AsyncIterator, Callable, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Literal, Self, TypedDict, TypeVar, Unpack, overload

from agenthub._app.contract_decorator import ContractDecorator
from agenthub._app.handlers import AppHandler, WorkOptions, handler_of, name_of, shared_options
from agenthub._app.lifespan import Lifespan, checked_lifespan, opened, stop_server, wait_despite_cancellation
from agenthub._base.arguments import checked_name, checked_seconds
from agenthub._base.logs import log
from agenthub._connection.session import DEFAULT_GRACE_S
from agenthub._connection.settings import Tls, Token
from agenthub._hub import Hub
from agenthub._steps.handler_options import NO_OPTIONS, OnChangeOption, refuses_defaults
from agenthub._steps.retry_policy import RetryOption, Timeout
from agenthub._tasks.contracts import Contract, In, Out, Target, mailbox_of
from agenthub._workers.worker import Worker

if TYPE_CHECKING:
    from opentelemetry.trace import Tracer

Function = TypeVar("Function", bound=Callable[..., object])


class HubOptions(TypedDict, total=False):
    """The arguments of `Hub`."""

    address: str | None
    agent: str
    token: Token | None
    tls: Tls | None
    durability: Literal["memory", "stored", "replicated", "synced"] | None
    namespace: str | None
    tracer: "Tracer | Literal[False] | None"
    step_retry: RetryOption
    step_timeout_s: Timeout
    on_change: OnChangeOption
    version: int | None


class App:
    """A set of handlers. Run it with `python -m agenthub run module:app`, or inside a program with `async with app`.

    An app connects only when it runs. `hub_options` are the arguments of its `Hub`, such as `address` and `on_change`.
    When the app stops, running handlers have `grace_s` seconds to finish.

    `lifespan(app)` returns an async context manager for resources such as a database pool. It is entered on the event
    loop of the handlers before the app connects, and left after the app has disconnected.
    """

    @refuses_defaults
    def __init__(
        self,
        *,
        grace_s: float = DEFAULT_GRACE_S,
        lifespan: "Lifespan[App] | None" = None,
        **hub_options: Unpack[HubOptions],
    ) -> None:
        if unknown := sorted(hub_options.keys() - HubOptions.__optional_keys__):
            raise TypeError(f"App has no argument {unknown[0]}")
        NO_OPTIONS.overridden(**shared_options(hub_options))
        self.grace_s = checked_seconds(grace_s, "grace_s")
        self.hub_options = hub_options
        self._lifespan = checked_lifespan(lifespan)
        self._handlers: dict[str, AppHandler] = {}
        self._hub: Hub | None = None
        self._has_own_hub = False
        self._entered = contextlib.AsyncExitStack()

    @property
    def handlers(self) -> Mapping[str, AppHandler]:
        """The handlers by their mailboxes."""
        return MappingProxyType(self._handlers)

    @property
    def hub(self) -> Hub:
        """The connection of the running app, for requests and other calls. Raises RuntimeError if there is none."""
        if self._hub is None:
            raise RuntimeError(
                "the app has no hub, because it is not running: use `app.hub` in a handler, in `async with app`, "
                "or in a web application with `lifespan=app.lifespan`"
            )
        return self._hub

    @overload
    def handler(self, mailbox: str, **options: Unpack[WorkOptions]) -> Callable[[Function], Function]: ...

    @overload
    def handler(self, mailbox: Contract[In, Out], **options: Unpack[WorkOptions]) -> ContractDecorator[In, Out]: ...

    @refuses_defaults
    def handler(self, mailbox: Target, **options: Unpack[WorkOptions]) -> Callable[[Any], Any]:
        """A decorator that makes a function the handler of a mailbox, and returns the function unchanged.

        The annotation of the first parameter selects the input: `str`, `bytes`, or a type that Pydantic validates.
        With `Task` or no annotation, the function gets the task. An optional second parameter gets the `Job`.

        The annotations and the docstring become the mailbox's card. `options` are those of `Hub.work`. The types of a
        `Contract` replace the annotations.
        """
        target, mailbox = mailbox, mailbox_of(mailbox)
        if callable(mailbox):
            raise TypeError(f'the handler {name_of(mailbox)} needs a mailbox, as in `@app.handler("type:example")`')
        if not checked_name(mailbox, "mailbox") or mailbox.startswith("reply:"):
            raise ValueError(f"a handler needs the mailbox of a capability or an agent, not {mailbox!r}")

        def register(function: Function) -> Function:
            if known := self._handlers.get(mailbox):
                raise ValueError(f"{mailbox} has two handlers: {name_of(known.function)} and {name_of(function)}")
            if self._hub is not None:
                raise RuntimeError(f"the app has started already: define the handler of {mailbox} before it starts")
            try:
                self._handlers[mailbox] = handler_of(target, function, options, names_of_caller())
            except TypeError as error:
                raise TypeError(f"{name_of(function)} can't be the handler of {mailbox}: {error}") from None
            return function

        return register

    def resources(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Enters only the `lifespan` that the app was given. Use it around `attach`, or to call a handler directly."""
        return opened(self._lifespan, self)

    def attach(self, hub: Hub) -> list[Worker]:
        """Runs the handlers on a hub that the caller closes, and makes it `app.hub`.

        Async handlers run on the event loop of the caller.
        """
        self._hub = hub
        return [handler.attach(hub, self.hub_options) for handler in self._handlers.values()]

    def detach(self) -> None:
        """Forgets the hub of `attach`, which the caller has closed."""
        self._hub = None

    @contextlib.asynccontextmanager
    async def lifespan(self, application: object = None) -> AsyncIterator[None]:
        """Runs the app as long as a web application: `FastAPI(lifespan=app.lifespan)`.

        If the app fails, it stops the server of `application` with SIGTERM, so that the server does not look healthy.
        """
        if self._has_own_hub:
            raise RuntimeError("the app is running already")
        self._has_own_hub = True
        try:
            async with self.resources(), self._connected(stop_server if application is not None else lambda: None):
                yield
        finally:
            self._has_own_hub = False

    @contextlib.asynccontextmanager
    async def _connected(self, on_failure: Callable[[], None]) -> AsyncIterator[None]:
        hub = Hub(**self.hub_options)
        watcher = asyncio.create_task(report_failure(hub, on_failure))
        try:
            self.attach(hub)
            yield
        except asyncio.CancelledError:
            # A background job of a lifespan has failed.
            on_failure()
            raise
        finally:
            try:
                # Returns at once on an event loop, which async handlers need to finish.
                hub.close(self.grace_s)
                await wait_despite_cancellation(watcher)
            finally:
                self._hub = None

    async def __aenter__(self) -> Self:
        """Starts the handlers on the running event loop. The hub connects in the background."""
        await self._entered.enter_async_context(self.lifespan())
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._entered.aclose()


async def report_failure(hub: Hub, on_failure: Callable[[], None]) -> None:
    """Returns when the hub has closed. The surrounding program may go on after a failure, which must not be silent."""
    try:
        await hub.wait_closed()
    except Exception as error:  # noqa: BLE001 - each call of the hub raises it too.
        log.error("the app has stopped, and takes no more tasks: %s", error)
        on_failure()


def names_of_caller() -> Mapping[str, Any]:
    """The local names of the code that has called the caller."""
    frame = inspect.currentframe()
    outer = frame and frame.f_back and frame.f_back.f_back
    return outer.f_locals if outer else {}
