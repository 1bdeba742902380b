"""These tests start many processes, so test/e2e/runtimes.test.ts runs them."""

import pytest
from programs import SOURCE, Program


@pytest.fixture
def source(tmp_path, mailbox):
    """The file of the app `agent:app`."""
    path = tmp_path / "agent.py"
    path.write_text(SOURCE.replace("MAILBOX", mailbox))
    return path


@pytest.fixture
def python(tmp_path):
    programs = []

    def start(*arguments, **env):
        programs.append(Program(tmp_path, arguments, env))
        return programs[-1]

    yield start
    for program in programs:
        program.kill()


@pytest.fixture
def run(python, source):
    return lambda *arguments, **env: python("-m", "agenthub", "run", *arguments, **env)
