"""Undeclared deps cost a bounded time. These tests count the values and the bytes that are read."""

import array
import json
import threading
import zlib
from collections import Counter
from dataclasses import dataclass
from functools import partial, reduce
from types import SimpleNamespace

import pytest

from agenthub import TaskFailedError
from agenthub.frameworks._shared import budgets, fingerprints, identity, snapshots, state
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.numbering import Numbering
from agenthub.frameworks._shared.options import Options
from agenthub.frameworks._shared.values import Dumper


@dataclass
class Deps:
    index: object


LARGE = {
    "text": lambda n: Deps("x" * 2_000_000 * n),
    "only a text": lambda n: "x" * 2_000_000 * n,
    "bytes": lambda n: Deps(bytes(2_000_000 * n)),
    "array": lambda n: Deps(array.array("f", bytes(2_000_000 * n))),
    "documents": lambda n: Deps(["x" * 20_000] * 100 * n),
    "long keys": lambda n: Deps({"x" * 2_000_000 * n: 1}),
    "embeddings": lambda n: Deps([[0.5] * 768] * 50 * n),
    "tree": lambda n: reduce(lambda inner, _: Deps([inner, inner]), range(12 * n), 1),
    "many fields": lambda n: dict.fromkeys(map(str, range(6000 * n)), 1),
}


@pytest.fixture
def reads(monkeypatch):
    counts = Counter()

    def counting(unit, function, size):
        def counted(*args, **options):
            result = function(*args, **options)
            counts[unit] += size(args[0], result)
            return result

        return counted

    dumps = counting("bytes", json.dumps, lambda _, text: len(text))
    crc32 = counting("bytes", zlib.crc32, lambda buffer, _: memoryview(buffer).nbytes)
    monkeypatch.setattr(Dumper, "dump", counting("values", Dumper.dump, lambda *_: 1))
    monkeypatch.setattr(budgets, "zlib", SimpleNamespace(crc32=crc32))
    for module in snapshots, fingerprints:
        monkeypatch.setattr(module, "json", SimpleNamespace(dumps=dumps))
    return counts


@pytest.mark.parametrize("kind", LARGE)
def test_ten_times_the_size_is_not_read(harness, reads, kind):
    def handler(task, job):
        reads.clear()
        AgentRun(job, "", "", Options(), deps=LARGE[kind](task.json())).tool("read", dict, "1")
        return dict(reads)

    small, large = (harness.run(handler, "type:a", size).result.json() for size in (1, 10))
    assert large["bytes"] < 2 * small["bytes"]
    assert large["values"] < small["values"] + snapshots.UNDECLARED_PARTS


@pytest.mark.short
def test_with_state_false_a_tool_reads_nothing_and_does_not_fail(harness, reads):
    def handler(task, job):
        run = AgentRun(job, "", "", Options(False), deps=Deps(cache := {}))
        reads.clear()
        run.tool("read", partial(cache.update, tea=1), "1")
        return reads.total()

    assert harness.run(handler, "type:a", check_replay=True).result.json() == 0


def test_with_state_false_hooks_and_the_state_of_an_inner_agent_still_work(harness):
    def handler(task, job):
        def delegate():
            with AgentRun(job, "", "", Options(["cart"]), deps=deps) as inner:
                inner.tool("add", partial(deps["cart"].append, "tea"), "1")

        run = AgentRun(job, "", "", Options(False), deps=(deps := {"cart": []}))
        run.decide("guard", hook := partial(deps.update, user="Ann"), hook=hook)
        run.tool("delegate", delegate, "1")
        return deps

    assert harness.run(handler, "type:a", check_replay=True).result.json() == {"cart": ["tea"], "user": "Ann"}


def test_a_change_beside_a_large_field_fails(harness):
    def handler(task, job):
        deps = {"index": ["x" * 1000] * 200, "cart": []}
        AgentRun(job, "", "", Options(), deps=deps).tool("add", partial(deps["cart"].append, "tea"), "1")

    with pytest.raises(TaskFailedError, match=r"state=\['cart'\]"):
        harness.run(handler, "type:a", check_replay=True)


def test_runs_with_large_deps_find_the_steps_of_a_journal_with_unbounded_hashes(harness, monkeypatch):
    def handler(task, job):
        names = next(orders)
        runs = {name: AgentRun(job, "", "", Options(), deps=Deps(name * 1_100_000)) for name in names}
        results = [runs[name].tool("name", name.upper, runs[name].call_key("1")) for name in "ab"]
        monkeypatch.undo()
        job.sleep(3600)
        return results

    def without_input(run, starts=AgentRun._starts_to_store):
        return {"runs": starts(run)["runs"]}

    orders = iter(["ab", "ba"])
    monkeypatch.setattr(AgentRun, "_starts_to_store", without_input)
    for module in identity, state:
        monkeypatch.setattr(module, "has_unbounded_hashes", lambda job: True)
    assert harness.run(handler, "type:a").result.json() == ["A", "B"]


@pytest.mark.short
def test_long_texts_hide_neither_a_small_field_nor_an_object(harness):
    def handler(task, job):
        index = [{"text": "x" * 4000, "lock": threading.Lock()} for _ in range(500)]
        deps = dict.fromkeys("abcd", index) | {"user": {"role": "guest"}, "picked": []}
        run = AgentRun(job, "", "", Options(), deps=deps)
        run.decide("guard", hook := partial(deps["user"].update, role="admin"), hook=hook)
        run = AgentRun(job, "picker", "", Options(["picked"]), deps=deps)
        run.tool("pick", partial(deps["picked"].append, index[450]), "1")
        job.sleep(3600)
        return [deps["user"]["role"], deps["picked"][0] is index[450]]

    assert harness.run(handler, "type:a").result.json() == ["admin", True]


@pytest.mark.parametrize("wrap", [Deps, str])
@pytest.mark.parametrize(("has_samples", "indent"), [(False, 100), (True, 0)])
def test_one_character_of_large_deps_tells_runs_apart(harness, monkeypatch, wrap, has_samples, indent):
    """A journal may have samples, which have the first character of a text, but not the one at 100."""

    def handler(task, job):
        names = next(orders)
        texts = {name: (" " * indent + name).ljust(2_000_000) for name in names}
        runs = {name: AgentRun(job, "", "", Options(), deps=wrap(texts[name])) for name in names}
        results = [runs[name].tool("name", name.upper, runs[name].call_key("1")) for name in "ab"]
        monkeypatch.undo()
        job.sleep(3600)
        return results

    orders = iter(["ab", "ba"])
    if has_samples:
        monkeypatch.setattr(Numbering, "hash_for", lambda _, prompt, deps: deps.sampled)
    assert harness.run(handler, "type:a").result.json() == ["A", "B"]


@pytest.mark.parametrize("wrap", [Deps, str])
def test_runs_that_differ_only_in_a_text_that_is_too_long_to_read_are_refused(harness, wrap):
    def handler(task, job):
        for name in task.json():
            with AgentRun(job, "", "", Options(), deps=wrap((" " * 100 + name).ljust(20_000_000))) as run:
                yield run.tool("name", name.upper, run.call_key("1"))

    assert harness.run(handler, "type:a", ["a", "a"], check_replay=True).output == "AA"
    with pytest.raises(TaskFailedError, match="too large.*run_key"):
        harness.run(handler, "type:a", ["a", "b"])
