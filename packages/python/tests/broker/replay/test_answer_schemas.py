"""An input means the same whether it arrives before or after its wait."""

from typing import Annotated

import pytest
from pydantic import Field
from replaying import value_of


@pytest.mark.parametrize(
    ("answer", "refused", "sent", "expected"),
    [
        ({"type": "boolean"}, "do not pay", "false", False),
        ({"type": "number", "exclusiveMinimum": 0}, -500, "5", 5),
        (float, "NaN", "1.5", 1.5),
        (list[bool], ["yes"], "[false]", [False]),
        (Annotated[str, Field(pattern=r"^\w+$", max_length=4)], "Josefa", "José", "José"),
    ],
)
def test_early_inputs_are_checked_and_decoded(run, answer, refused, sent, expected):
    def handler(task, job):
        return [job.receive("one", answer=answer), *job.take_inputs("all", answer=answer)]

    inputs = [(name, value) for name in ("one", "all") for value in (refused, sent)]
    assert value_of(run(handler, early=inputs), "input", "input") == [expected, expected]
