"""Fixtures for the tests that need a broker. test/integration/sdks/python-sdk.test.ts starts one and runs them.

`TEST_BROKER` is the address of the broker, and `TEST_BROKER_DIR` is its data folder.
"""

import os
import uuid
from pathlib import Path

import pytest

from agenthub import Hub

# A test that starts a broker of its own gets the one of this checkout.
os.environ.setdefault("AGENTHUB_COMMAND", str(Path(__file__).parents[3] / "agenthub"))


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
