"""`agenthub run` with a broker that runs already."""

import re
import signal
import socket
from urllib.parse import urlsplit

import pytest
from waiting import TIMEOUT_S, state_of, until

from agenthub import Hub
from agenthub._local.broker import LocalBroker


def test_a_signal_lets_a_running_task_finish(run, hub, address, mailbox, tmp_path):
    worker = run("agent:app", "--agent=ann", "--grace=10m", AGENTHUB_CLIENT_HOST=address)
    request = hub.request(f"{mailbox}-async", id="a")
    worker.printed("a runs in")
    worker.process.terminate()
    worker.printed("is stopping, and gives running tasks 600 s")
    (tmp_path / "a").touch()
    result = request.result(TIMEOUT_S)
    assert result.text() == "one"
    assert result.executor == "ann"
    assert worker.exit_code() == 0
    assert f"is connected to {address}, for {mailbox}-thread" in worker.output


@pytest.mark.parametrize("kind", ["thread", "async", "blocked-loop"])
def test_a_second_signal_requeues_the_task_without_using_an_attempt(run, hub, address, mailbox, kind):
    worker = run("agent.py", "--broker", address, "--grace=10m")
    hub.publish(f"{mailbox}-{kind}", id="a", max_attempts=1)
    worker.printed("a runs in")
    worker.press_ctrl_c()
    worker.printed("a second signal requeues them at once")
    worker.press_ctrl_c()
    assert worker.exit_code() == 128 + signal.SIGINT
    until(lambda: state_of(hub, f"{mailbox}-{kind}", "a") == "queued")
    assert "Traceback" not in worker.output


def test_a_signal_that_reaches_another_thread_stops_an_idle_worker(run, address, mailbox, tmp_path):
    source = f"""
import signal, threading
from agenthub import App
app = App()
app.handler("{mailbox}")(lambda task, job: "")
threading.Timer(2, lambda: signal.pthread_kill(threading.get_ident(), signal.SIGTERM)).start()
"""
    (tmp_path / "signalled.py").write_text(source)
    assert run("signalled.py", "--broker", address).exit_code() == 0


def test_a_parent_whose_children_have_lost_their_worker_does_not_keep_the_process(run, hub, address, mailbox, tmp_path):
    worker = run("agent.py", "--broker", address, "--grace=10m")
    request = hub.request(f"{mailbox}-parent", id="a", max_attempts=1)
    worker.printed("a runs in")
    worker.process.terminate()
    until(lambda: all(each.mailbox != mailbox for each in hub.list_agents()))
    (tmp_path / "a").touch()
    assert worker.exit_code() == 0
    assert f"task a is requeued, because its sub-task in {mailbox} has no worker anymore" in worker.output
    assert "Traceback" not in worker.output
    run("agent.py", "--broker", address)
    assert request.result(TIMEOUT_S).json() == ["one", "one"]


def test_handlers_that_ignore_the_abort_do_not_keep_the_process(run, hub, address, mailbox):
    workers = {}
    for kind in "async", "blocked-loop":
        name = f"{mailbox}-{kind}"
        hub.publish(name, id="a", max_attempts=1)
        worker = workers[name] = run("agent", "--broker", address, "--grace=0")
        worker.printed("a runs in")
        hub.pause(name).result(TIMEOUT_S)
        worker.process.terminate()
        worker.printed("is stopping")
    for name, worker in workers.items():
        assert worker.exit_code() == 0
        assert "exiting, although a thread or an asyncio task of the app is still running" in worker.output
        assert state_of(hub, name, "a") == "queued"


def test_an_exit_in_an_asyncio_task_of_a_handler_fails_only_its_task(run, hub, address, mailbox, source):
    source.write_text(f"""
import asyncio, sys
from agenthub import App
app = App()

async def leave():
    sys.exit(3)

@app.handler("{mailbox}")
async def handle(task, job):
    if job.attempt == 1:
        await asyncio.gather(leave())
""")
    worker = run("agent:app", "--broker", address)
    assert hub.request(mailbox, backoff_ms=1).result(TIMEOUT_S).attempts == 2
    worker.printed("the worker continues")
    worker.press_ctrl_c()
    assert worker.exit_code() == 0


def test_a_signal_ends_an_import_that_hangs(run, source):
    source.write_text("import time\nprint('importing')\ntime.sleep(600)")
    worker = run("agent:app")
    worker.printed("importing")
    worker.process.terminate()
    assert worker.exit_code() == 0


def test_a_worker_reports_a_missing_broker_and_waits_for_it(run, mailbox):
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        worker = run("agent:app", f"--broker=127.0.0.1:{port}")
        worker.printed(f"waiting for a broker at 127.0.0.1:{port}")
    with LocalBroker(port=port) as broker, Hub(broker.address) as hub:
        assert hub.request(mailbox).result(TIMEOUT_S).text() == "one"
        assert until(lambda: hub.get_card(mailbox).result(TIMEOUT_S)).description == "Tells the version."
        worker.printed("is connected to")


def test_a_worker_needs_a_token_and_the_permission_to_work(run, source, mailbox, tmp_path):
    token = "a-token-that-is-known"
    (tmp_path / "tokens").write_text(f"{token} ann")
    (tmp_path / "allowed.py").write_text(source.read_text().replace(mailbox, "type:allowed"))
    (tmp_path / "policy.yaml").write_text("rules: [{ who: ['token:ann'], be: ['*'], work: ['type:allowed*'] }]")
    flags = ["--auth-tokens-file", str(tmp_path / "tokens"), "--auth-policy-file", str(tmp_path / "policy.yaml")]
    with LocalBroker(flags=flags) as broker:
        unknown = run("allowed", "--broker", broker.address, "--token", "a-token-that-is-not-known")
        denied = run("agent", "--broker", broker.address, AGENTHUB_CLIENT_TOKEN=token)
        assert unknown.exit_code() == 6
        assert denied.exit_code() == 6
        denied.printed(f"\nerror: .*{mailbox}.* was refused")
        # The permission to work includes the card.
        allowed = run("allowed", "--broker", broker.address, "--token", token)
        allowed.printed("is connected to")
        with Hub(broker.address, token=token) as hub:
            assert until(lambda: (card := hub.get_card("type:allowed").result(TIMEOUT_S)) and card.online)


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        ("missing.deeper:app", 2, "error: there is no module missing.deeper in "),
        ("missing.py", 2, "error: there is no file "),
        ("agent:hub", 2, "agent.py has no attribute hub; did you mean app?"),
        ("agent:VERSION", 2, "has the type str, not agenthub.App"),
        ("empty:app", 2, "has no handlers"),
        ("nested/asyncio.py", 2, "error: rename asyncio.py, because the module "),
        (
            "broken:app",
            1,
            'error: can\'t import broken:\nTraceback (most recent call last):\n  File "FOLDER/broken.py"',
        ),
        ("agent --broker=a:b:c", 2, "error: address"),
        ("agent --grace=30", 2, "must be a duration such as 30s"),
        ("agent --port=0", 2, "need --dev"),
        ("agent --dev --broker=a", 2, "takes neither --broker nor --token"),
    ],
)
def test_a_mistake_is_named(run, tmp_path, arguments, code, message):
    (tmp_path / "empty.py").write_text("import agenthub\napp = agenthub.App()")
    (tmp_path / "broken.py").write_text("import missing")
    (tmp_path / "nested").mkdir()
    (tmp_path / "nested/asyncio.py").touch()
    worker = run(*arguments.split())
    assert worker.exit_code() == code
    assert message.replace("FOLDER", str(tmp_path)) in worker.output


LOGGING_APP = """
import logging
from agenthub import App
{setup}
app = App()

@app.handler({mailbox!r})
def handle(task, job):
    logging.getLogger("app").info("begun")
    job.ask("Pay?", answer=object)
    job.step("pay", lambda: logging.getLogger("app").info("paying"))
"""


@pytest.mark.parametrize(
    ("setup", "level", "begun", "line"),
    [
        ("", "info", 1, "INFO app: paying [task=a mailbox={} attempt=1 step=pay]"),
        ("", "debug", 2, "step=pay]"),
        ("logging.basicConfig(format='<%(message)s>')", "info", 2, "<paying>"),
    ],
)
def test_lines_name_their_task_unless_the_app_configures_logging(
    run, hub, address, mailbox, source, setup, level, begun, line
):
    source.write_text(LOGGING_APP.format(setup=setup, mailbox=mailbox))
    worker = run("agent", "--broker", address, "--log-level", level)
    hub.publish(mailbox, id="a").result(TIMEOUT_S)
    until(lambda: state_of(hub, mailbox, "a") == "suspended")
    hub.answer(mailbox, "a", True).result(TIMEOUT_S)
    worker.printed(re.escape(line.format(mailbox)))
    assert worker.output.count("begun") == begun


def test_a_mistyped_flag_gets_the_usage_of_run(run):
    worker = run("agent", "--dve")
    assert worker.exit_code() == 2
    assert "usage: agenthub run " in worker.output
    assert "unrecognized arguments: --dve" in worker.output


def test_a_worker_without_a_token_is_told_the_variable(run, tmp_path):
    (tmp_path / "tokens").write_text("a-token-that-is-known ann")
    (tmp_path / "admins").write_text("a-token-of-an-administrator eva")
    flags = ["--auth-tokens-file", str(tmp_path / "tokens"), "--auth-admin-tokens-file", str(tmp_path / "admins")]
    with LocalBroker(flags=flags) as broker:
        worker = run("agent", "--broker", broker.address)
        assert worker.exit_code() == 6
        worker.printed("\nerror: .*AGENTHUB_CLIENT_TOKEN")


def test_a_worker_at_the_port_of_the_console_is_told_so(run):
    with LocalBroker() as broker:
        worker = run("agent", "--broker", urlsplit(broker.url).netloc)
        worker.printed("waiting for a broker")
        assert "answers with HTTP/1, as the console does; use the broker's gRPC port" in worker.output
        assert "`agenthub serve` starts one" not in worker.output


@pytest.mark.parametrize("block", ["if hub := Hub():", "with Hub() as hub:"])
def test_ctrl_c_does_not_wait_for_a_broker_that_was_never_reached(python, block):
    source = f"""
import signal
from agenthub import Hub
from agenthub._connection import session
session.DEFAULT_GRACE_S = 3600
signal.signal(signal.SIGINT, signal.default_int_handler)
{block}
    published = hub.publish("type:a")
    while not hub._link._last_error:
        pass
    print("waits", flush=True)
    published.result()
"""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        program = python("-c", source, AGENTHUB_CLIENT_HOST=f"127.0.0.1:{reserved.getsockname()[1]}")
        program.printed("waits")
        program.press_ctrl_c()
        program.printed(r"no broker was reached.*\(unsent tasks and calls: 1\)")
        assert program.exit_code() != 0
