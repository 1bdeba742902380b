from functools import partial

import pytest
from prerequisites import require_modules

require_modules("pydantic-ai", "pydantic_ai.agent")

from scripted import run_task


@pytest.fixture
def run(address):
    return partial(run_task, address)
