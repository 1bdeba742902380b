import re

import pytest

from agenthub import task


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"if_busy": "reject"}, "if_busy needs a serial_key"),
        ({"if_busy": "queue", "serial_key": ""}, "if_busy needs a serial_key"),
        ({"if_busy": "skip", "serial_key": "a"}, "if_busy='skip': expected one of queue, replace, interrupt, reject"),
        ({"fairness_weight": 2}, "fairness_weight needs a fairness_key"),
        ({"serial_key": 42}, "serial_key=42: a key must be valid Unicode text"),
        ({"fairness_key": 42}, "fairness_key=42: a key must be valid Unicode text"),
        ({"affinity_key": "\ud800"}, r"affinity_key='\ud800': a key must be valid Unicode text"),
    ],
)
def test_an_invalid_key_option_is_named_in_the_error(fields, message):
    with pytest.raises(ValueError, match=re.escape(message)):
        task("chat", **fields)


@pytest.mark.parametrize("weight", [-1, 1001, 1.5, "2", True])
def test_a_fairness_weight_must_be_an_integer_in_range(weight):
    with pytest.raises(ValueError, match="fairness_weight=.*: expected an integer from 1 to 1000"):
        task("chat", fairness_key="acme", fairness_weight=weight)


def test_a_key_option_that_is_none_is_not_set():
    unset = dict.fromkeys(["serial_key", "if_busy", "fairness_key", "fairness_weight", "affinity_key"])
    assert task("chat", **unset) == task("chat")
