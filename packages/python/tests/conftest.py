"""Fixtures for the tests that need a broker. test/integration/sdks/python-sdk.test.ts starts one and runs them.

`TEST_BROKER` is the address of the broker, and `TEST_BROKER_DIR` is its data folder.
"""

import os
import uuid

import pytest

from agenthub import Hub


@pytest.fixture
def address():
    return os.environ["TEST_BROKER"]


@pytest.fixture
def hub(address):
    with Hub(address) as hub:
        yield hub


@pytest.fixture
def other(address):
    """A second connection, with another agent name."""
    with Hub(address) as hub:
        yield hub


@pytest.fixture
def mailbox():
    return f"type:{uuid.uuid4().hex}"
