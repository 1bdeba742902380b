import pytest

from agenthub import task
from agenthub._tasks.fields import subtask


@pytest.mark.parametrize(
    ("mailbox", "key", "fields", "message"),
    [
        ("search", "", {"id": "a"}, "pass a key instead of an id"),
        ("search", 7, {}, "key must be valid Unicode text"),
        ("search", "", {"repeat": {"cron": "* * * * *"}}, "can't be a broadcast or repeat"),
        ("*", "", {}, "can't be a broadcast or repeat"),
    ],
)
def test_an_invalid_option_of_a_sub_task_is_named_in_the_error(mailbox, key, fields, message):
    with pytest.raises(ValueError, match=message):
        subtask(mailbox, None, key, False, fields)


@pytest.mark.parametrize("budget", [-1, 2**53, 1.5, "2", True])
def test_a_budget_must_be_an_integer_in_range(budget):
    with pytest.raises(ValueError, match="a budget must be an integer from 0 to"):
        task("plan", budget=budget)
