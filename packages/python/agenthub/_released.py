"""Keeps the imports of releases 0.1.0 and 0.2.0 working, such as `from agenthub.errors import HubError`.

Pickles of those releases name the same modules.
"""

import sys
from types import ModuleType

from agenthub._connection.settings import Tls, Token
from agenthub._payloads.schemas import Schema
from agenthub._payloads.upload import Source
from agenthub._queries.browse import EndedState, ListedState
from agenthub._requests.questions import OnQuestion
from agenthub._requests.request import OnProgress
from agenthub._tasks.messages import Message, Progress, Result, Task, TaskEvent
from agenthub._workers.handling import Handler

# The released modules that defined a public name.
MODULES = (
    "browse cards content controls errors events futures handling history hub job keys messages payload_reader "
    "publishing questions request schemas session settings stream trees upload watch worker"
)

# These types appear in public signatures, and the releases offered them only in their modules.
TYPE_ALIASES = {
    "EndedState": EndedState,
    "Handler": Handler,
    "ListedState": ListedState,
    "OnProgress": OnProgress,
    "OnQuestion": OnQuestion,
    "Schema": Schema,
    "Source": Source,
    "Tls": Tls,
    "Token": Token,
}

# In the releases, `Message` itself declared the fields of all messages, for tools that read annotations at run time.
Message.__annotations__ = {
    name: annotation
    for kind in (Task, Result, Progress, TaskEvent)
    for name, annotation in kind.__annotations__.items()
}


def register_modules(exports: dict[str, object]) -> dict[str, ModuleType]:
    """Makes each released module importable, with all public names. Returns the modules by their names."""
    modules = {name: ModuleType(f"agenthub.{name}") for name in MODULES.split()}
    for module in modules.values():
        vars(module).update(exports, **TYPE_ALIASES)
        sys.modules[module.__name__] = module
    return modules
