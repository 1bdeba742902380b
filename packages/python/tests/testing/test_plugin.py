"""The plugin in the projects of users. These tests need pytest-xdist and pytest-asyncio."""

import os
import subprocess
import sys


def run_pytest(folder, tests, *arguments, before="", env=None):
    """The report of a run in another process."""
    (folder / "test_project.py").write_text(tests)
    (folder / "pytest.ini").write_text("[pytest]\nasyncio_default_fixture_loop_scope = function")
    program = f"{before}\nimport pytest\npytest.main()"
    command = [sys.executable, "-c", program, "--quiet", "-W", "error", *arguments]
    ran = subprocess.run(command, cwd=folder, env=os.environ | (env or {}), capture_output=True, text=True, check=True)
    return ran.stdout + ran.stderr


def test_a_project_without_the_fixtures_loads_neither_the_sdk_nor_a_broker(tmp_path):
    tests = """
import sys

def test_it():
    assert "pytest_agenthub" in sys.modules and not {"agenthub", "grpc"} & sys.modules.keys()
"""
    assert "1 passed" in run_pytest(tmp_path, tests, env={"AGENTHUB_COMMAND": "/nonexistent"})


def test_pytest_does_not_warn_about_an_sdk_that_was_imported_first(tmp_path):
    assert "1 passed" in run_pytest(tmp_path, "def test_it(): pass", before="import agenthub")


def test_async_tests_run_in_parallel_and_ignore_the_client_variables_of_the_project(tmp_path):
    tests = """
import pytest
from agenthub import Hub

async def double(number: int, job) -> int:
    return await job.step("double", lambda: 2 * number)

@pytest.mark.asyncio
@pytest.mark.parametrize("number", range(4))
async def test_it(agenthub, number):
    run = await agenthub.run_async(double, "type:double", number, crash_after=1)
    assert run.result.json() == 2 * number
    async with Hub() as hub:
        assert not (await hub.publish("type:left-over", id="1")).duplicate
"""
    env = {"AGENTHUB_CLIENT_TOKEN_FILE": "/nonexistent", "AGENTHUB_CLIENT_TLS": "true"}
    assert "4 passed" in run_pytest(tmp_path, tests, "--numprocesses=2", env=env)


def test_a_mistake_is_reported_at_the_line_of_the_test(tmp_path):
    tests = """
def test_it(agenthub):
    agenthub.run(lambda task, job: job.ask("Sure?", answer=bool), "type:a")
"""
    report = run_pytest(tmp_path, tests)
    assert "question 1 has no answer" in report and "test_project.py:3: AssertionError" in report
