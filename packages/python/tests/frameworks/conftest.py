import os
from functools import partial

import differential
import pytest
import reading
from mock_provider import MockProvider

from agenthub import Hub
from agenthub.testing import Harness


@pytest.fixture
def provider():
    with MockProvider() as provider:
        yield provider


@pytest.fixture
def harness(request):
    """On a broker that does not wait for a crashed worker."""
    address = os.environ.get("TEST_HARNESS_BROKER") or request.getfixturevalue("agenthub_broker").address
    with Harness(address) as harness:
        yield harness


@pytest.fixture
def compare(harness):
    with Hub(harness.address, namespace=harness.namespace) as hub:
        yield partial(differential.compare, harness, hub)


@pytest.fixture
def reader(harness):
    with Hub(harness.address, namespace=harness.namespace) as hub:
        yield reading.Reader(harness, hub)
