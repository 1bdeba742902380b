"""The mistakes that already the first run of a handler can see. They fail its task."""

from typing import NamedTuple


class Mistake(NamedTuple):
    message: str
    is_recorded: bool = False
    """An earlier run has made the call, perhaps with an SDK that allowed it. The task is then held instead."""


LOCAL_TIMEOUT = (
    "a timeout of asyncio surrounds {call}, but does not run while the task is suspended: "
    "pass `timeout_s` to the wait, or wait for `job.sleep` beside it"
)
NO_ANSWER_TYPE = (
    'ask() needs the option answer, because any text, even "no", would count as true; pass answer=bool, answer=str or a '
    "schema"
)
MISSING_KEYS = "concurrent calls of {call} may get each other's results in a later run: give each a `key`"
UNORDERED_STEPS = "a set or `as_completed` may call {call} in another order in a later run: give each call a `key`"
EQUAL_WAITS = (
    "equal calls of {call} may get each other's answers in a later run: put the item into the question, or into the "
    "name of the input"
)
SECOND_RECEIVE = "an earlier {call} has lost a race, but takes the next input: cancel it, or use `timeout_s`"
NOT_AWAITED = "{call} was never awaited: {cure}"
UNOBSERVED_FAILURE = "{call} has failed, but nothing has read its error: {cure}"
AFTER_RETURN = "{call} was called after the handler had returned, so it has not run: await its asyncio task"
SHARED_KEY = 'key "{key}" is used by two different sub-tasks in "{mailbox}"; give each its own key'
CONVERTED = (
    "its type changes the value in each validation, so the stored value would be converted twice: convert in the "
    "step's function instead of a validator"
)
LOST = "{path} would be lost by being stored: return the data in public fields of the declared type"
