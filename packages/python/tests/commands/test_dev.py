"""`agenthub run --dev`."""

import json
import os
import py_compile
import shlex
import signal
import socket
import subprocess
from urllib.request import urlopen

import pytest
from waiting import TIMEOUT_S, state_of, until

from agenthub import Hub


@pytest.fixture
def dev(run):
    hubs = []

    def start(*arguments, **env):
        program = run("agent:app", "--dev", "--port=0", "--http-port=0", *arguments, **env)
        program.url = program.printed(r"Console: (\S+)")[1]
        program.address = program.printed(r"Broker: +(\S+)")[1]
        hubs.append(Hub(program.address))
        return program, hubs[-1]

    yield start
    for hub in hubs:
        hub.close(0)


def edit(source, old, new):
    """Keeps the time of the last change, as an edit within the same second does."""
    before, edited = source.stat(), source.with_suffix(".tmp")
    edited.write_text(source.read_text().replace(old, new))
    os.utime(edited, ns=(before.st_atime_ns, before.st_mtime_ns))
    edited.replace(source)


def is_listening(address):
    host, port = address.split(":")
    with socket.socket() as client:
        return client.connect_ex((host, int(port))) == 0


def test_running_steps_finish_with_the_old_source_while_new_tasks_get_the_new_one(dev, source, mailbox, tmp_path):
    py_compile.compile(source)
    program, hub = dev("--grace=10m")
    requests = []
    for kind in "thread", "async":
        requests.append(hub.request(f"{mailbox}-{kind}", id=kind, max_attempts=1))
        program.printed(f"{kind} runs in")
    edit(source, '"one"', '"two"')
    program.printed(r"restarting, because agent.py changed(?s:.*)is connected")
    assert hub.request(mailbox).result(TIMEOUT_S).text() == "two"
    for kind, request in zip(("thread", "async"), requests, strict=True):
        (tmp_path / kind).touch()
        assert request.result(TIMEOUT_S).text() == "one"
    assert program.output.count(" runs in ") == 2


def test_a_parent_survives_a_reload_that_takes_the_worker_of_its_children(dev, source, mailbox, tmp_path):
    program, hub = dev("--grace=10m")
    request = hub.request(f"{mailbox}-parent", id="a", max_attempts=1)
    program.printed("a runs in")
    edit(source, 'VERSION = "one"', "VERSION = two")
    program.printed("waiting for a change")
    (tmp_path / "a").touch()
    program.printed("task a is requeued")
    edit(source, "VERSION = two", 'VERSION = "two"')
    assert request.result(TIMEOUT_S).json() == ["two", "two"]


def test_tasks_that_outlast_the_grace_period_continue_without_using_an_attempt(dev, source, mailbox, tmp_path):
    program, hub = dev("--grace=0")
    kinds, requests = ("thread", "async"), []
    for kind in kinds:
        requests.append(hub.request(f"{mailbox}-{kind}", id=kind, max_attempts=1))
        program.printed(f"{kind} runs in")
    edit(source, '"one"', '"two"')
    until(lambda: program.output.count("with two") == 2)
    for kind, request in zip(kinds, requests, strict=True):
        (tmp_path / kind).touch()
        assert request.result(TIMEOUT_S).text() == "two"
    assert (tmp_path / "notes").read_text() == "thread async "


def test_it_survives_a_syntax_error_and_a_killed_worker(dev, source, mailbox, tmp_path):
    program, hub = dev(AGENTHUB_CLIENT_PORT="not a port", AGENTHUB_CLIENT_TLS="true")
    assert hub.request(f"{mailbox}-own-hub").result(TIMEOUT_S).text() == "one"

    edit(source, '"one"', '"two')
    program.printed("SyntaxError(?s:.*)waiting for a change")
    request = hub.request(f"{mailbox}-async", id="a")
    edit(source, '"two', '"two"')
    pid = int(program.printed(r"started worker (\d+)")[1])
    program.printed(f"a runs in {pid} with two")

    os.kill(pid, signal.SIGKILL)
    program.printed(f"worker {pid} was killed by signal 9; starting another one(?s:.*)a runs in")
    (tmp_path / "a").touch()
    assert request.result(TIMEOUT_S).text() == "two"
    assert (tmp_path / "notes").read_text() == "a "
    assert program.output.count("started worker") == 4


ASKING = """
from agenthub import App
from agenthub._steps import time_limits

time_limits.HOLD_DELAY_MS = 1
app = App(namespace="acme")

@app.handler("type:shop")
def shop(task, job):
    print(task.id, "runs")
    job.step("charge", int)
    return job.ask("Ship?", answer=object)
"""


def test_it_says_once_how_to_cancel_a_held_task_and_undoing_the_edit_continues_another(dev, source):
    source.write_text(ASKING)
    program, _ = dev()
    with Hub(program.address, namespace="acme") as hub:
        cancelled, continued = (hub.request("type:shop", id=id) for id in "ab")
        until(lambda: all(state_of(hub, "type:shop", id) == "suspended" for id in "ab"))
        edit(source, "charge", "pay")
        until(lambda: "is stopping" in program.output and program.output.count("is connected") == 2)
        hub.answer("type:shop", "a", "yes").result(TIMEOUT_S)
        why, cancel = program.printed(r"To inspect it: (.*)\n +To cancel it: (.*)").groups()
        program.printed("a runs(?s:.*)a runs")
        assert program.output.count('step("pay") is new') == 1
        assert 'step("pay")' in subprocess.run(shlex.split(why), capture_output=True, text=True, check=False).stdout
        subprocess.run(shlex.split(cancel), check=True)
        assert cancelled.exception(TIMEOUT_S).result.outcome == "cancelled"

        hub.answer("type:shop", "b", "yes").result(TIMEOUT_S)
        program.printed("To cancel it: .* b")
        edit(source, "pay", "charge")
        assert continued.result(TIMEOUT_S).text() == "yes"


DOTENV = """
import os
os.environ["AGENTHUB_CLIENT_TOKEN"]
os.environ.setdefault("AGENTHUB_CLIENT_TLS", "true")
os.environ.setdefault("AGENTHUB_CLIENT_TOKEN_FILE", "/nonexistent")
"""


def test_the_settings_for_another_broker_are_ignored_except_for_the_namespace(dev, source, mailbox):
    source.write_text(DOTENV + source.read_text())
    program, _ = dev(AGENTHUB_CLIENT_TOKEN="secret", AGENTHUB_CLIENT_NAMESPACE="acme")
    with Hub(program.address, namespace="acme") as hub:
        assert hub.request(f"{mailbox}-own-hub").result(TIMEOUT_S).text() == "one"


def test_ctrl_c_ends_all_processes_and_keeps_the_tasks(dev, mailbox, tmp_path):
    program, hub = dev("--grace=10m")
    with urlopen(f"{program.url}healthz") as response:
        assert response.status == 200
    for name in "ab":
        hub.publish(f"{mailbox}-thread", id=name, max_attempts=1)
        program.printed(f"{name} runs in")
    program.press_ctrl_c()
    program.printed("is stopping")
    (tmp_path / "a").touch()
    until(lambda: state_of(hub, f"{mailbox}-thread", "a") != "running")
    program.press_ctrl_c()
    assert program.exit_code() == 128 + signal.SIGINT
    assert not is_listening(program.address)
    assert "Traceback" not in program.output
    assert (tmp_path / "agenthub-data/.gitignore").read_text() == "*\n"

    program, hub = dev()
    program.printed("b runs in")
    (tmp_path / "b").touch()
    program.process.terminate()
    assert program.exit_code() == 0
    assert not is_listening(program.address)
    assert (tmp_path / "notes").read_text() == "a b "


def test_no_process_outlives_a_killed_command(dev):
    program, _ = dev()
    program.printed("is connected")
    program.process.kill()
    assert program.exit_code() == -signal.SIGKILL
    until(lambda: not is_listening(program.address))


def test_the_console_gets_its_links_from_the_environment(dev, source):
    trace_url, logs_url = "https://traces.test/{traceId}", "https://logs.test/?q={taskId}"
    program, _ = dev(AGENTHUB_CONSOLE_TRACE_URL=trace_url, AGENTHUB_CONSOLE_LOGS_URL=logs_url)
    with urlopen(f"{program.url}v1/caller") as response:
        caller = json.load(response)
    assert (caller["traceUrl"], caller["logsUrl"]) == (trace_url, logs_url)


def test_a_port_that_is_taken_is_explained(run):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        program = run("agent:app", "--dev", "--port=0", f"--http-port={taken.getsockname()[1]}")
        assert program.exit_code() == 1
    program.printed("the port is in use.*\nSet other ports with --port and --http-port")
