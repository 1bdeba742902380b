"""The pytest plugin of AgentHub.

Pytest loads it in every project that has the SDK installed. So it is outside the package `agenthub`, and only its
fixtures import the SDK and gRPC.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from agenthub.testing import Harness, LocalBroker


@pytest.fixture(scope="session")
def agenthub_broker() -> Iterator["LocalBroker"]:
    """A real broker in memory, with `address` and `url`. All tests of a process share it."""
    from agenthub.testing import BROKER_FLAGS, LocalBroker

    with LocalBroker(flags=BROKER_FLAGS) as broker:
        yield broker


@pytest.fixture
def agenthub(agenthub_broker: "LocalBroker") -> Iterator["Harness"]:
    """Runs a handler through a real broker: `agenthub.run(app, "type:support", "Hi", answers=[True], crash_after=1)`.

    The test has its own namespace, to which `Hub()` connects too.
    """
    from agenthub._connection.settings import local_environment
    from agenthub.testing import Harness

    with pytest.MonkeyPatch.context() as patch, Harness(agenthub_broker.address) as harness:
        for name, value in local_environment(harness.address).items():
            patch.setenv(name, value)
        patch.setenv("AGENTHUB_CLIENT_NAMESPACE", harness.namespace)
        yield harness
