"""The type of a job in a thread, where steps and waits return their values."""

from collections.abc import Callable, Generator, Iterator
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Literal, TypeVar, overload

from agenthub._steps.answerers import Answerers
from agenthub._steps.retry_policy import RetryOption, Timeout
from agenthub._tasks.answers import Answered
from agenthub._workers.job import Job

T = TypeVar("T")

if TYPE_CHECKING:

    class SyncJob(Job):
        """The annotation for the job of a handler that is not async. At run time, it is `Job`."""

        @overload  # type: ignore[override, no-overload-impl]
        def step(
            self,
            name: str,
            function: Callable[[], object],
            *,
            key: str = "",
            cost: int | None = None,
            retry: RetryOption = None,
            timeout_s: Timeout = None,
            result: type[T],
        ) -> T: ...

        @overload
        def step(  # type: ignore[overload-overlap]
            self,
            name: str,
            function: Callable[[], Generator[Any, Any, T]],
            *,
            key: str = "",
            cost: int | None = None,
            retry: RetryOption = None,
            timeout_s: Timeout = None,
            result: None = None,
        ) -> T: ...

        @overload
        def step(
            self,
            name: str,
            function: Callable[[], Iterator[object]],
            *,
            key: str = "",
            cost: int | None = None,
            retry: RetryOption = None,
            timeout_s: Timeout = None,
            result: None = None,
        ) -> None: ...

        @overload
        def step(
            self,
            name: str,
            function: Callable[[], T],
            *,
            key: str = "",
            cost: int | None = None,
            retry: RetryOption = None,
            timeout_s: Timeout = None,
            result: None = None,
        ) -> T: ...

        @overload
        def step(
            self,
            name: str,
            function: Callable[[], object],
            *,
            key: str = "",
            cost: int | None = None,
            retry: RetryOption = None,
            timeout_s: Timeout = None,
            result: object,
        ) -> Any: ...

        @overload  # type: ignore[override, no-overload-impl]
        def ask(
            self,
            question: object,
            *,
            answer: type[T],
            timeout_s: Timeout = None,
            answerers: Answerers = None,
            with_sender: Literal[False] = False,
        ) -> T: ...

        @overload
        def ask(
            self,
            question: object,
            *,
            answer: type[T],
            timeout_s: Timeout = None,
            answerers: Answerers = None,
            with_sender: Literal[True],
        ) -> Answered[T]: ...

        @overload
        def ask(
            self,
            question: object,
            *,
            answer: object,
            timeout_s: Timeout = None,
            answerers: Answerers = None,
            with_sender: Literal[False] = False,
        ) -> Any: ...

        @overload
        def ask(
            self,
            question: object,
            *,
            answer: object,
            timeout_s: Timeout = None,
            answerers: Answerers = None,
            with_sender: Literal[True],
        ) -> Answered[Any]: ...

        @overload  # type: ignore[override, no-overload-impl]
        def receive(
            self,
            name: str,
            *,
            answer: type[T],
            timeout_s: Timeout = None,
            answerers: Answerers = None,
            with_sender: Literal[False] = False,
        ) -> T: ...

        @overload
        def receive(
            self,
            name: str,
            *,
            answer: type[T],
            timeout_s: Timeout = None,
            answerers: Answerers = None,
            with_sender: Literal[True],
        ) -> Answered[T]: ...

        @overload
        def receive(
            self,
            name: str,
            *,
            answer: object = None,
            timeout_s: Timeout = None,
            answerers: Answerers = None,
            with_sender: Literal[False] = False,
        ) -> Any: ...

        @overload
        def receive(
            self,
            name: str,
            *,
            answer: object = None,
            timeout_s: Timeout = None,
            answerers: Answerers = None,
            with_sender: Literal[True],
        ) -> Answered[Any]: ...

        @overload  # type: ignore[override, no-overload-impl]
        def take_inputs(
            self, name: str, *, answer: type[T], answerers: Answerers = None, with_sender: Literal[False] = False
        ) -> list[T]: ...

        @overload
        def take_inputs(
            self, name: str, *, answer: type[T], answerers: Answerers = None, with_sender: Literal[True]
        ) -> list[Answered[T]]: ...

        @overload
        def take_inputs(
            self, name: str, *, answer: object = None, answerers: Answerers = None, with_sender: Literal[False] = False
        ) -> list[Any]: ...

        @overload
        def take_inputs(
            self, name: str, *, answer: object = None, answerers: Answerers = None, with_sender: Literal[True]
        ) -> list[Answered[Any]]: ...

        def sleep(self, seconds: float | timedelta, *, key: str = "") -> None: ...  # type: ignore[override]

else:
    SyncJob = Job
