import os
from functools import partial

import differential
import pytest
import reading
import stored_steps
from golden import assert_golden
from mock_provider import MockProvider

from agenthub import Hub
from agenthub._workers.steps.recorder import Recorder
from agenthub.testing import Harness

pytest.register_assert_rewrite("deploying", "provider_suite", "repairing")
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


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
def version_1(monkeypatch):
    """The adapters treat each journal as one that began in replay version 1."""
    monkeypatch.setattr(Recorder, "began_in_version_1", property(lambda _: True, lambda *_: None), raising=False)


@pytest.fixture
def compare(harness):
    with Hub(harness.address, namespace=harness.namespace) as hub:
        yield partial(differential.compare, harness, hub)


@pytest.fixture
def reader(harness):
    with Hub(harness.address, namespace=harness.namespace) as hub:
        yield reading.Reader(harness, hub)


@pytest.fixture
def assert_released_steps(harness, provider, request):
    """Runs a program as `compare` does, but only once. Its steps must be those that a release has stored."""

    def check(program, model=None, normalize=str, fields=stored_steps.FIELDS):
        provider.reset(model)
        world = differential.World(provider, lambda *_: True, durable=True)
        with Hub(harness.address, namespace=harness.namespace) as hub:
            differential.run_durably(harness, hub, program, world, None, {}, output=None)
            if world.error:
                raise world.error
            steps = hub.steps(differential.MAILBOX, world.run.result.task_id).result()
        assert_golden(request, list(map(normalize, stored_steps.lines_of(steps, fields))))

    return check
