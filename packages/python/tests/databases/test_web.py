"""The programs of examples/web, under the policy of their guide."""

import contextlib
import json
import os
import socket
import subprocess
import sys
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from prerequisites import ROOT
from waiting import TIMEOUT_S, until

from agenthub._local.broker import LocalBroker

FOLDER = ROOT / "examples/web"
NODE = ROOT / "node_modules/.bin/node"
PYTHON = [sys.executable, "-m"]
WORKERS = {"python": [*PYTHON, "agenthub", "run", "worker:app"], "typescript": [NODE, "worker.ts"]}
SERVERS = {
    "python": [*PYTHON, "uvicorn", "server:api", "--timeout-graceful-shutdown=1"],
    "typescript": [NODE, "server.ts"],
}
UNIT_TESTS = {"python": [*PYTHON, "pytest", "-p", "no:cacheprovider"], "typescript": [NODE, "--test"]}


@pytest.fixture(autouse=True)
def reports(admin):
    admin.execute("drop table if exists reports")
    admin.execute((FOLDER / "schema.sql").read_text())
    return lambda: admin.execute("select body from reports").fetchall()


@pytest.fixture
def start(tmp_path):
    """Starts a broker with the policy. The function starts a program with the token of a name."""
    (tmp_path / "tokens").write_text("the-secret-token-of-web web\nthe-secret-token-of-worker worker")
    flags = ["--auth-tokens-file", str(tmp_path / "tokens"), "--auth-policy-file", str(FOLDER / "policy.yaml")]
    with LocalBroker(flags=flags) as broker, contextlib.ExitStack() as programs:

        def start(command, name, **env):
            env |= {"AGENTHUB_CLIENT_HOST": broker.address, "AGENTHUB_CLIENT_TOKEN": f"the-secret-token-of-{name}"}
            process = programs.enter_context(subprocess.Popen(command, cwd=FOLDER, env=os.environ | env))
            programs.callback(process.kill)
            return process

        yield start


class Api:
    def __init__(self):
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            self.port = unused.getsockname()[1]

    def is_up(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def open(self, method, path, body=None, headers=()):
        url, data = f"http://127.0.0.1:{self.port}/reports{path}", body and json.dumps(body).encode()
        request = Request(url, data, {"Content-Type": "application/json", **dict(headers)}, method=method)
        return urlopen(request, timeout=TIMEOUT_S)

    def call(self, method, path, body=None):
        """The body of a success, or else the status."""
        try:
            with self.open(method, path, body) as response:
                return json.loads(response.read() or "null")
        except HTTPError as error:
            return error.code

    def events(self, id, after=0):
        with self.open("GET", f"/{id}/events", headers={"Last-Event-ID": str(after)}) as lines:
            fields = {}
            for line in lines:
                name, _, value = line.decode().strip().partition(": ")
                fields[name] = value
                if not line.strip() and "data" in fields:
                    yield fields["event"], json.loads(fields.pop("data"))


@pytest.mark.parametrize("worker_language", WORKERS)
@pytest.mark.parametrize("server_language", SERVERS)
def test_a_job_is_accepted_followed_approved_and_cancelled(start, reports, server_language, worker_language):
    api = Api()
    server = start(SERVERS[server_language], "web", PORT=str(api.port), UVICORN_PORT=str(api.port))
    until(api.is_up)
    assert api.call("POST", "", {"topic": 7}) == 422
    assert api.call("GET", "/unknown") == 404
    assert api.call("GET", "/unknown/events") == 404
    id = api.call("POST", "", {"topic": "tea"})["id"]
    assert api.call("GET", f"/{id}") == {"state": "queued", "question": None}

    worker = start(WORKERS[worker_language], "worker")
    question = until(lambda: api.call("GET", f"/{id}")["question"])
    worker.terminate()
    assert worker.wait(TIMEOUT_S) == 0
    assert api.call("POST", f"/{id}/approval", {"question": question, "approved": "no"}) == 422
    assert api.call("POST", f"/{id}/approval", {"question": question, "approved": True}) is None
    assert api.call("POST", f"/{id}/approval", {"question": question, "approved": False}) == 409

    start(WORKERS[worker_language], "worker")
    end = "end", {"outcome": "succeeded", "report": {"published": True}}
    assert [event for event in api.events(id) if event[0] not in ("attempt", "progress")] == [
        ("output", {"text": "All about tea."}),
        ("question", {"text": "Publish this? All about tea."}),
        end,
    ]
    assert [event for event in api.events(id, question) if event[0] != "attempt"] == [end]
    assert api.call("GET", f"/{id}")["state"] == "succeeded"
    assert reports() == [("All about tea.",)]

    id = api.call("POST", "", {"topic": "coffee"})["id"]
    assert api.call("DELETE", f"/{id}") == {"outcome": "cancelled"}
    assert list(api.events(id))[-1] == ("end", {"outcome": "cancelled", "report": None})

    open_stream = api.events(api.call("POST", "", {"topic": "milk"})["id"])
    next(open_stream)
    server.terminate()
    server.wait(TIMEOUT_S)


@pytest.mark.parametrize("language", SERVERS)
def test_a_server_streams_progress(start, language):
    api = Api()
    start(SERVERS[language], "web", PORT=str(api.port), UVICORN_PORT=str(api.port))
    # The example's own report is replaced too quickly for a reader to be sure of it.
    worker = """
from agenthub import Hub
hub = Hub()
hub.work("type:report", lambda task, job: (job.progress(50), job.aborted.wait()))
hub.wait()
"""
    start([sys.executable, "-c", worker], "worker")
    until(api.is_up)
    assert ("progress", {"percent": 50}) in api.events(api.call("POST", "", {"topic": "tea"})["id"])


@pytest.mark.parametrize("language", SERVERS)
def test_a_server_collects_its_results(start, language, capfd):
    api = Api()
    start(SERVERS[language], "web", PORT=str(api.port), UVICORN_PORT=str(api.port))
    until(api.is_up)
    id = api.call("POST", "", {"topic": "tea"})["id"]
    api.call("DELETE", f"/{id}")
    until(lambda: f"report {id}: cancelled" in capfd.readouterr().out)


@pytest.mark.parametrize("language", UNIT_TESTS)
def test_the_unit_test_passes(reports, language):
    subprocess.run(UNIT_TESTS[language], cwd=FOLDER, check=True, timeout=3 * TIMEOUT_S)
    assert set(reports()) == {("All about tea.",)}
