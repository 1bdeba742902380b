"""Fixtures for the tests that need a broker. They start one, unless `TEST_BROKER` has the address of another."""

import os
import uuid

import pytest
from prerequisites import ROOT, require, require_modules

require_modules("python", "grpc", "agenthub.v1", "fastapi", "opentelemetry.sdk")
pytest.register_assert_rewrite("golden")

from agenthub import Hub
from agenthub.testing import LocalBroker

# A test that starts a broker of its own gets the one of this checkout.
os.environ.setdefault("AGENTHUB_COMMAND", str(ROOT / "agenthub"))


def pytest_collection_finish(session):
    if any({"address", "agenthub_broker"} & set(item.fixturenames) for item in session.items):
        require((ROOT / "node_modules/.installed").exists(), "the broker's packages", "make install")


@pytest.fixture(scope="session")
def address():
    if given := os.environ.get("TEST_BROKER"):
        yield given
        return
    with LocalBroker(flags=["--session-timeout-ms=10m"]) as broker:
        yield broker.address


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
