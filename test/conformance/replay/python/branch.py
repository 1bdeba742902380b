"""What the interpreters for asyncio and for threads share. ../program.ts describes the programs."""

import json
import sys
import threading
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any

from agenthub import AnswerTimeout, PermanentError, Retry, RetryLater, StepError, Task, TaskFailedError
from agenthub._steps import time_limits

# The wait before a hold grows with the age of a task, so two codes that take turns would need many minutes.
time_limits.MAX_PATIENCE_S = time_limits.STALL_DELAY_S

Op = dict[str, Any]

RETRY_LATER_S = 0.02
FIXED_OUTCOMES = {"sleep": "slept", "publish": "published", "cleanup": "registered"}

_output = threading.Lock()


class DeclinedError(Exception):
    def __init__(self, origin: str) -> None:
        super().__init__("declined")
        self.origin = origin


@dataclass
class Scope:
    name: str = ""
    attempt: int = 0
    has_ended: bool = False


@dataclass
class Branch:
    job: Any
    task: str
    run: int
    has_keys: bool
    done: list[str]
    ended: set[str]
    semaphore: Any = None
    scope: Scope = field(default_factory=Scope)
    facts: list[str] = field(default_factory=list)

    @property
    def digest(self) -> int:
        return zlib.crc32(",".join(self.facts).encode())

    def note(self, kind: str, path: str, value: str) -> None:
        place = {"task": self.task, "run": self.run, "scope": self.scope.name, "path": path}
        if not self.scope.has_ended:
            with _output:
                sys.stdout.write(json.dumps(place | {"kind": kind, "value": value, "facts": self.facts}) + "\n")

    @contextmanager
    def running_scope(self) -> Iterator[None]:
        try:
            yield
        finally:
            self.note("stops", "", "")
            self.scope.has_ended = True

    def learn(self, path: str, outcome: str) -> None:
        self.facts.append(f"{path}={outcome}")
        self.note("fact", path, outcome)

    @contextmanager
    def learning_errors(self, op: Op, path: str) -> Iterator[None]:
        try:
            yield
        except AnswerTimeout:
            self.learn(path, "timeout")
        except TaskFailedError as error:
            if op["do"] != "request":
                raise
            self.learn(path, error.result.error)
        except StepError as error:
            if op["do"] != "step":
                raise
            self.learn(path, f"{'final' if error.final else 'error'} {error.fields.get('origin')} {error.type} {error}")
            if op["rethrows"]:
                raise

    def copy(self) -> "Branch":
        return replace(self, facts=list(self.facts))

    def remaining(self, op: Op, path: str) -> list[str]:
        *turns, last = [f"{path}r{turn}" for turn in range(op["times"])]
        return [*(turn for turn in turns if not any(done.startswith(f"{turn}.") for done in self.done)), last]

    def forks(self, op: Op, path: str, semaphore: object) -> list[tuple["Branch", list[Op], str]]:
        mark = "&" if op["do"] == "allSettled" else "?"
        return [
            (replace(self.copy(), semaphore=semaphore) if self.has_keys else self, block, f"{path}{mark}{index}")
            for index, block in enumerate(op["branches"])
        ]

    def merge(self, forks: list["Branch"]) -> None:
        self.facts += [fact for fork in forks for fact in fork.facts[len(self.facts) :]]

    def key(self, path: str) -> str:
        return path if self.has_keys else ""

    def delay_s(self, op: Op) -> float:
        return op["delaysMs"][self.run % len(op["delaysMs"])] / 1000

    def chunk(self, op: Op, path: str) -> str:
        text = f"{path} {self.digest} {self.scope.name if op['varies'] else ''}"
        self.note("chunk", path, text)
        return text

    def expect(self, op: Op, path: str) -> str:
        self.note("expects", path, op["name"] or path)
        return op["name"] or path

    def subtask(self, op: Op, path: str) -> dict[str, Any]:
        return {
            "payload": {"task": self.task, "path": path, "facts": list(self.facts), "fails": op["fails"]},
            "headers": {"run": str(self.run), "scope": self.scope.name},
            "key": path if op.get("hasKey") else "",
        }

    def step_options(self, op: Op, path: str) -> dict[str, Any]:
        retry = op["maxAttempts"] > 0 and Retry(max_attempts=op["maxAttempts"], backoff_s=op["backoffMs"] / 1000)
        key = f"new{path}" if op.get("hasNewKey") else self.key(path)
        return {"key": key, "timeout_s": timeout_s(op)} | ({} if op.get("hasDefaultRetry") else {"retry": retry})

    def begin_body(self, op: Op, path: str) -> "Branch":
        attempt = 1 + (path in self.ended) if op.get("ignoresTry") else self.job.step_attempt
        inner = replace(self, scope=Scope(f"{path}@{self.run}:{attempt}", attempt))
        inner.note("begins", path, self.job.step_key)
        return replace(inner, facts=[])

    def end_body(self, op: Op, path: str) -> str:
        self.note("ends", path, self.job.step_key)
        self.ended.add(path)
        if op.get("isBusy") and path not in self.done:
            raise RetryLater(RETRY_LATER_S)
        if self.scope.attempt <= op["failures"]:
            raise DeclinedError(self.scope.name)
        return self.scope.name

    def outage(self) -> str:
        if self.job.attempt <= 2:
            self.note("outage", "", "")
            raise ConnectionError("outage")
        return "available"


def root_branch(task: Task, job: object) -> Branch:
    done = task.headers["done"].split()
    return Branch(job, task.id, int(task.headers["run"]), task.json()["hasKeys"], done, set(done))


def placed(block: list[Op], path: str) -> list[tuple[Op, str]]:
    return [(op, f"{path}.{op.get('label', index)}") for index, op in enumerate(block)]


def outcome_of(op: Op, value: Any) -> str:
    if op["do"] == "request":
        return value.text()
    return " ".join(value) if op["do"] == "take" else FIXED_OUTCOMES.get(op["do"], value)


def timeout_s(op: Op) -> float | None:
    return op["timeoutMs"] / 1000 or None


def error_after(op: Op, caught: Exception) -> Exception:
    return {"same": caught, "own": RuntimeError("own"), "permanent": PermanentError("own")}[op["throws"]]
