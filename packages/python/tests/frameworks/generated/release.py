"""Gives a task its first run in a process that has the SDK of a release."""

import atexit
import contextvars
import importlib
import logging
import os
import pickle
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import differential
import time_machine
from prerequisites import ROOT, require

from agenthub import Hub
from agenthub.testing._app_worker import AppWorker, Code, background_loop
from agenthub.testing._probe import Probe
from agenthub.testing._script import Script, TaskKey
from agenthub.testing._timeline import Point, Timeline
from generated.program import is_approved, program_of
from generated.world import CaseWorld

TIMEOUT_S = 60


class Release:
    def __init__(self, version, builder):
        sdk = ROOT / ".tools/releases" / version / "packages/python"
        command = f"make .tools/releases/{version}/.tools/python/installed"
        require((sdk / "agenthub/v1").exists(), f"the Python SDK of release {version}", command)
        folders = sdk, *Path(builder.__file__).parents[:3]
        self._process = subprocess.Popen(
            [sys.executable, "-P", "-c", "from generated.release import serve; serve()"],
            env=os.environ | {"PYTHONPATH": os.pathsep.join(map(str, folders))},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        atexit.register(self.close)

    def run(self, case, origin, harness, task_id, crash_after):
        """Returns when the worker has crashed, or when the task waits."""
        # The clock of this process may be ahead.
        pickle.dump((time.time(), case, origin, harness._connection, task_id, crash_after), self._process.stdin)
        self._process.stdin.flush()
        return pickle.load(self._process.stdout)

    def close(self):
        self._process.kill()
        self._process.communicate()


def serve():
    logging.disable()
    builder = importlib.import_module("builder")
    while sys.stdin.buffer.peek(1):
        now, *arguments = pickle.load(sys.stdin.buffer)
        with time_machine.travel(now):
            pickle.dump(run_once(builder, *arguments), sys.stdout.buffer)
        sys.stdout.flush()


def run_once(builder, case, origin, connection, task_id, crash_after):
    provider = SimpleNamespace(origin=origin, url=f"{origin}/v1", requests=[])
    world, task = CaseWorld(case, None, provider, is_approved, durable=True), TaskKey(differential.MAILBOX, task_id)
    app = differential.app_of(program_of(builder), world, {"defaults": case.release_defaults})
    timeline = Timeline(Point("step", crash_after))
    probe = Probe(task, Script(world.reply_to, {}), timeline, contextvars.copy_context(), ())
    worker = AppWorker(Code(app, app), connection, background_loop(), probe)
    worker.keep_running()
    assert probe.changed.wait(TIMEOUT_S), "the run on the release has not ended"
    with Hub(**connection) as hub:
        while not timeline.has_crashed and hub.get_task(*task).result().state == "running":
            time.sleep(0.005)
    worker.stop()
    effects = [(what, scope and (scope.id, id(scope))) for what, scope in world._effects]
    return SimpleNamespace(effects=effects, runs=probe.runs, has_main_ended=world.has_main_ended)
