"""The options of `ChatRoute`."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Literal, get_args

from agenthub._app.app import App
from agenthub._base.arguments import InvalidArgument, checked_name, invalid
from agenthub._hub import Hub
from agenthub._tasks.fields import TaskFields, task_with
from agenthub._tasks.messages import Result
from agenthub.chat._http import Scope
from agenthub.chat._turn import Turn

# The fields of a turn's task that a back end can't choose.
RESERVED_FIELDS = ("id", "context_id", "serial_key", "if_busy", "retain", "repeat")

FieldsOf = Callable[[Turn], TaskFields | Awaitable[TaskFields]]
IfBusy = Literal["interrupt", "queue"]
Resume = Literal["latest", "unfinished"]


@dataclass(frozen=True)
class ChatOptions:
    """The arguments of `ChatRoute`. Raises InvalidArgument, naming the option."""

    mailbox: str
    user: Callable[[Scope], object]
    parts: bool
    shorten: bool
    payload: Callable[[Turn], object] | None
    fields: TaskFields | FieldsOf
    if_busy: IfBusy
    resume: Resume
    error_text: Callable[[Result], str] | None
    max_body_bytes: int

    def __post_init__(self) -> None:
        if not checked_name(self.mailbox, "mailbox"):
            raise invalid("mailbox", "a mailbox, such as type:support", self.mailbox)
        check_function(self.user, "user")
        for name, function in (("payload", self.payload), ("error_text", self.error_text)):
            if function is not None:
                check_function(function, name)
        for name, flag in (("parts", self.parts), ("shorten", self.shorten)):
            if not isinstance(flag, bool):
                raise invalid(name, "True or False", flag)
        check_choice(self.if_busy, "if_busy", get_args(IfBusy))
        check_choice(self.resume, "resume", get_args(Resume))
        if not isinstance(self.max_body_bytes, int) or self.max_body_bytes < 1:
            raise invalid("max_body_bytes", "a positive integer", self.max_body_bytes)
        if not callable(self.fields):
            check_fields(self.fields)


def check_fields(fields: object) -> None:
    """Raises InvalidArgument, naming the field."""
    if not isinstance(fields, Mapping):
        raise invalid("fields", "a dictionary, or a function that returns one", fields)
    for name, value in fields.items():
        if name in RESERVED_FIELDS:
            raise InvalidArgument(f"the field {name} can't be set for the turns of a chat")
        try:
            task_with(name, value)
        except ValueError as error:
            raise InvalidArgument(f"fields: {name}={value!r}: {error}") from None


def check_function(value: object, name: str) -> None:
    if not callable(value):
        raise invalid(name, "a function", value)


def check_choice(value: object, name: str, choices: tuple[str, ...]) -> None:
    if value not in choices:
        raise invalid(name, " or ".join(choices), value)


def check_hub(hub: object) -> None:
    if not isinstance(hub, Hub | App):
        raise invalid("hub", "a Hub or an App", hub)


def hub_of(hub: Hub | App) -> Hub:
    """An app has its hub only while it runs."""
    return hub.hub if isinstance(hub, App) else hub
