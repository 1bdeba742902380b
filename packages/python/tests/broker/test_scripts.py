"""Tests that need a process of their own, because they exit, fork, get Ctrl-C or hide a package."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from waiting import TIMEOUT_S

from agenthub import Hub
from agenthub.testing import LocalBroker


def run(script, *arguments):
    command = [sys.executable, Path(__file__).parent / "scripts" / script, *arguments]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert ended.returncode == 0, ended.stderr
    return ended


def test_pending_publishes_are_sent_before_exit_and_refusals_are_logged():
    with LocalBroker(flags=["--limits-task-bytes", "1KiB"]) as broker, Hub(broker.address) as hub:
        assert "limits.taskBytes" in run("exit_without_close.py", broker.address).stderr
        assert [each.task.text() for each in hub.list_tasks("notebook", include_task=True)] == ["a note"]


def test_a_forked_process_is_told_to_create_its_own_hub_and_can_exit(address, mailbox):
    assert run("use_hub_after_fork.py", address, mailbox).stdout == "0\n"


def test_ctrl_c_closes_the_hub_gracefully(address):
    assert run("interrupt_wait.py", address).stdout == "ended\n"


def test_a_hub_ends_with_its_event_loop_and_raises_a_refusal_in_wait_closed(address):
    assert re.fullmatch(r"dead:planner was refused: .*\nended\n", run("interrupt_wait_closed.py", address).stdout)


def test_a_worker_is_described_without_pydantic_and_keeps_working_after_a_card_is_denied(tmp_path):
    policy = tmp_path / "policy.yaml"
    policy.write_text("rules: [{ who: [loopback], be: ['*'], publish: ['*'], work: [type:echo] }]")
    with LocalBroker(flags=["--auth-policy-file", str(policy)]) as broker:
        assert run("cards_without_pydantic.py", broker.address).stdout == "PERMISSION_DENIED\nhello ['type:echo']\n"


@pytest.mark.parametrize("variant", ["slow", "preloaded", "initialized"])
def test_requests_and_workers_run_under_gevent_and_streams_name_the_remedy(address, mailbox, variant):
    result, *errors = run("under_gevent.py", address, mailbox, variant).stdout.splitlines()
    assert result == ("SLOW" if variant == "slow" else "QUICK")
    assert [("under gevent" in each and "gthread" in each) for each in errors] == [True] * 3


def test_gevent_without_its_threads_is_refused(address, mailbox):
    assert "thread=False, queue=False" in run("under_gevent.py", address, mailbox, "without threads").stdout
