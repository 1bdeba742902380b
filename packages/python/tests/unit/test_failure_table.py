"""The vectors of the failure table, which all SDKs share."""

import json
from pathlib import Path

import pytest

from agenthub._steps.failure_table import FailureFacts, ScopeEnd, decide_failures

CASES = json.loads((Path(__file__).parents[4] / "test/conformance/sdk/failure-table.json").read_bytes())["cases"]
FACTS = {
    "isThrown": "is_thrown",
    "isHandled": "is_handled",
    "hasLaterWait": "has_later_wait",
    "mayBeCompensated": "may_be_compensated",
}


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_the_decisions_match_the_vectors(case):
    facts = [FailureFacts(each["kind"], **{FACTS[name]: True for name in each["facts"]}) for each in case["failures"]]
    decisions = decide_failures(facts, ScopeEnd(case["isPermanent"], case["canPlan"], case["isOverBudget"]))
    texts = [each.runs_again + " confirm" * each.needs_confirmation for each in decisions]
    assert texts == [each["decision"] for each in case["failures"]]
