import json
from pathlib import Path

import pytest

from agenthub.frameworks._shared.finish_reasons import ReportedFailure, reported_failure

VECTORS = json.loads((Path(__file__).parents[4] / "test/conformance/sdk/finish-reasons.json").read_bytes())


@pytest.mark.parametrize(("reason", "kind"), [(reason, kind) for kind in VECTORS for reason in VECTORS[kind]])
def test_the_shared_vectors(reason, kind):
    assert reported_failure(None, reason) == (None if kind == "none" else ReportedFailure(reason, kind == "outage"))
