"""Starts Python programs, and reads what they print."""

import contextlib
import os
import re
import signal
import subprocess
import sys
import threading

from waiting import TIMEOUT_S, until

# Each task runs until a file with its id exists. `note` is a step that must run once.
SOURCE = """
import asyncio, os, time
from pathlib import Path
from agenthub import App, Hub

app = App()
VERSION = "one"

def note(task):
    with open("notes", "a") as notes:
        notes.write(task.id + " ")

def hold(task):
    print(f"{task.id} runs in {os.getpid()} with {VERSION}")
    while not Path(task.id).exists():
        time.sleep(0.01)
    return VERSION

@app.handler("MAILBOX-thread")
def in_thread(task, job):
    job.step("note", lambda: note(task))
    return job.step("hold", lambda: hold(task))

@app.handler("MAILBOX-async")
async def on_loop(task, job):
    await job.step("note", lambda: note(task))
    return await job.step("hold", lambda: asyncio.to_thread(hold, task))

@app.handler("MAILBOX-blocked-loop")
async def blocks_loop(task, job):
    await job.step("note", lambda: note(task))
    return hold(task)

@app.handler("MAILBOX")
def version(text: str) -> str:
    '''Tells the version.'''
    return VERSION

@app.handler("MAILBOX-parent")
async def parent(task, job):
    await asyncio.to_thread(hold, task)
    results = await asyncio.gather(*(job.request("MAILBOX", key=key) for key in "ab"))
    return [result.text() for result in results]

@app.handler("MAILBOX-own-hub")
def own_hub(text: str) -> str:
    with Hub() as hub:
        return hub.request("MAILBOX").result().text()
"""

# Replaces `app = App()`. The background job fails when the file `fail` exists. GROUP is a task group.
FAILING_LIFESPAN = """
import anyio, contextlib

async def refresh():
    while not Path("fail").exists():
        await asyncio.sleep(0.01)
    raise ConnectionError("the token service is down")

@contextlib.asynccontextmanager
async def lifespan(app):
    try:
        async with GROUP as group:
            group.create_task(refresh()) if isinstance(group, asyncio.TaskGroup) else group.start_soon(refresh)
            yield
    finally:
        print("closes after the task" if Path("a").exists() else "closes under the task")

app = App(lifespan=lifespan)
"""
TASK_GROUPS = ["asyncio.TaskGroup()", "anyio.create_task_group()"]


class Program:
    """A process in a group of its own, as a terminal would start it."""

    def __init__(self, folder, arguments, env):
        self.output = ""
        self._read_until = 0
        self.process = subprocess.Popen(
            [sys.executable, *arguments],
            cwd=folder,
            env={**os.environ, **env},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self):
        with self.process.stdout as lines:
            for line in lines:
                print(line, end="")
                self.output += line

    def printed(self, pattern):
        """Waits for a match after the previous one."""
        match = until(lambda: re.compile(pattern).search(self.output, self._read_until))
        self._read_until = match.end()
        return match

    def press_ctrl_c(self):
        os.killpg(self.process.pid, signal.SIGINT)

    def exit_code(self):
        """Waits until the process has ended, and also each child that has inherited its output."""
        code = self.process.wait(TIMEOUT_S)
        self._reader.join(TIMEOUT_S)
        assert not self._reader.is_alive()
        return code

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
