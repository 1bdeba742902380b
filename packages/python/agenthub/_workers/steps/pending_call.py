"""What a step or a wait returns on an event loop."""

from collections.abc import Callable, Coroutine, Generator
from typing import Any, NoReturn, TypeVar

T = TypeVar("T")


class PendingCall(Coroutine[Any, Any, T]):
    """A coroutine that notices a forgotten `await`. A native one is true, so `if job.ask(...)` would count as a yes.

    It stays in `unawaited` until it is awaited, cancelled or closed.
    """

    __slots__ = "_coroutine", "_description", "_fail", "_start", "_unawaited"

    def __init__(
        self,
        description: str,
        start: Callable[[], Coroutine[Any, Any, T]],
        unawaited: dict[object, str],
        fail: Callable[[str], Exception],
    ) -> None:
        self._description, self._fail = description, fail
        self._start = start
        self._unawaited = unawaited
        self._coroutine: Coroutine[Any, Any, T] | None = None
        unawaited[self] = description

    def __await__(self) -> Generator[Any, Any, T]:
        return self._started().__await__()

    def send(self, value: Any) -> Any:
        return self._started().send(value)

    def throw(self, *error: Any) -> Any:
        return self._started().throw(*error)

    def close(self) -> None:
        self._started().close()

    def __bool__(self) -> NoReturn:
        raise self._fail(self._advice())

    def __format__(self, specification: str) -> NoReturn:
        raise self._fail(self._advice())

    def __getattr__(self, name: str) -> NoReturn:
        # This does not fail the task, because asyncio looks for optional attributes.
        raise AttributeError(f"no attribute {name!r}: {self._advice()}")

    def __repr__(self) -> str:
        return f"<coroutine {self._description}>"

    def _advice(self) -> str:
        return f"{self._description} is used without `await`: in a coroutine, await the call to get its value"

    def _started(self) -> Coroutine[Any, Any, T]:
        if self._coroutine is None:
            del self._unawaited[self]
            self._coroutine = self._start()
        return self._coroutine
