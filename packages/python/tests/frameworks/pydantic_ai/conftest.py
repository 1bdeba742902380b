from functools import partial

import pytest
from scripted import run_task


@pytest.fixture
def run(address):
    return partial(run_task, address)
