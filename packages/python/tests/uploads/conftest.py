import pytest

from agenthub.testing import LocalBroker


@pytest.fixture(scope="session")
def data_dir(tmp_path_factory):
    return tmp_path_factory.mktemp("broker")


@pytest.fixture(scope="session")
def address(data_dir):
    """A broker with low limits, whose files the tests may damage."""
    flags = "--limits-task-bytes=1MiB", "--limits-payload-bytes=8MiB", "--session-timeout-ms=10m"
    with LocalBroker(data_dir, flags=flags) as broker:
        yield broker.address
