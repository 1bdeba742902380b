"""A step stores what it has changed in a large field."""

import asyncio
import contextlib
import itertools
import json
import math
import random
from functools import partial
from types import SimpleNamespace

import pytest

from agenthub import App, Hub
from agenthub.frameworks._shared import stored_fields
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.options import Options
from agenthub.frameworks._shared.patches import patch_of, patched
from agenthub.frameworks._shared.stored_fields import StoredFields


def page(title):
    return str(title).ljust(1500)


def start(job, notes):
    return AgentRun(job, "", "", Options(["notes"]), deps={"notes": notes})


def records_of(harness, run):
    with Hub(harness.address, namespace=harness.namespace) as hub:
        return [step.result.payload for step in hub.steps("type:a", run.result.task_id).result() if step.result]


@pytest.mark.short
def test_the_bytes_of_a_call_do_not_grow(harness):
    def new_notes():
        return SimpleNamespace(count=0, text="", items=[], newest=[], by_name={}, by_number={}, seen=set())

    def add(notes):
        notes.count += 1
        notes.text += (text := f"{notes.count:<100}")
        notes.items.append(SimpleNamespace(text=text))
        notes.newest.insert(0, text)
        notes.by_name[text] = notes.by_number[notes.count] = text
        notes.seen.add(text)

    def handler(task, job):
        run, expected = start(job, notes := new_notes()), new_notes()
        for number in range(50):
            run.tool("add", partial(add, notes), str(number))
            add(expected)
        job.sleep(3600)
        return notes == expected

    run = harness.run(handler, "type:a", crash_after=20)
    sizes = list(map(len, records_of(harness, run)))
    assert run.result.json() is True
    assert max(sizes[4:]) < 1.1 * sizes[4]


def test_failed_nested_and_concurrent_steps_and_the_handlers_own_changes(harness):
    async def handler(task, job):
        def add(agent, title):
            return agent.tool("add", partial(notes.append, page(title)), title)

        def fail():
            notes.append(page("c"))
            raise ValueError

        async def delegate():
            with AgentRun(job, "", "", Options(), deps=deps) as inner:
                await add(inner, "d")
                await job.sleep(3600)
                await add(inner, "e")

        run = AgentRun(job, "", "", Options(True), deps=(deps := {"notes": (notes := [])}))
        await add(run, "a")
        notes.append(page(next(runs)))
        await add(run, "b")
        with contextlib.suppress(ValueError):
            await run.tool("fail", fail, "c")
        await run.tool("delegate", delegate, "de")
        await asyncio.gather(*(add(run, title) for title in "fghijklmnopq"))
        await job.sleep(3600)
        return "".join(sorted(map(str.strip, notes)))

    runs = itertools.count()
    assert harness.run(handler, "type:a").result.text() == "0abcdefghijklmnopq"


def test_a_step_of_a_rejected_response_is_no_base(harness):
    def handler(task, job):
        def attempt():
            with AgentRun(job, "", "", Options(True), deps=notes) as inner:
                inner.model("model", dict, watch=False)
                inner.decide("check", partial(notes.append, page("a")))
                if next(tries) == 0:
                    inner.reject_response(error := ValueError())
                    raise error
                job.sleep(3600)

        AgentRun(job, "", "", Options(True), deps=(notes := [])).step("attempt", attempt, retry=True)
        return len(notes)

    tries = itertools.count()
    assert harness.run(handler, "type:a").result.json() == 2


def test_patches_survive_the_removal_of_their_base_from_the_handler(harness):
    def handler(task, job):
        run = start(job, notes := [])
        for title in next(versions):
            run.tool("add", partial(notes.append, page(title)), title)
        return list(map(str.strip, notes))

    versions = iter(["abc", "c"])
    (app := App()).handler("type:a", on_change="continue")(handler)
    run = harness.run(app, "type:a", crash_after=3)
    assert run.result.json() == ["a", "b", "c"]
    assert b"state-patch" in records_of(harness, run)[-1]


@pytest.mark.short
def test_a_field_that_was_stored_whole_is_the_base_of_a_patch(harness, monkeypatch):
    def handler(task, job):
        run = start(job, notes := [])
        for title in "abcd":
            run.tool("add", partial(notes.append, page(title)), title)
            if title == "b":
                monkeypatch.undo()
            job.sleep(3600)
        return "".join(map(str.strip, notes))

    monkeypatch.setattr(stored_fields, "MIN_SAVED_BYTES", math.inf)
    run = harness.run(handler, "type:a")
    assert run.result.text() == "abcd"
    assert [b"state-patch" in each for each in records_of(harness, run)] == [False, False, True, True]


def test_a_patch_is_refused_without_its_base():
    fields, value = StoredFields(), [page("a"), "b"]
    fields.add("first", {"notes": value[:1]})
    stored = fields.compact("second", "notes", value)
    assert stored["patch"] == {"items": [[0, 1], {"value": "b"}]}
    fields.add("first", {"notes": [page("other")]})
    for reader in fields, StoredFields():
        with pytest.raises(LookupError, match="discarded"):
            reader.expand("notes", stored, {})


@pytest.mark.short
def test_a_patch_gives_exactly_the_new_value():
    def value(depth):
        if not depth:
            return rng.choice([None, 1, 1.0, True, "", "1", "12"])
        members = {name: value(rng.randrange(depth)) for name in rng.sample("abcd", rng.randrange(5))}
        return rng.choice([members, list(members.values())])

    rng = random.Random(0)
    for _ in range(2000):
        text = json.dumps([old := value(3), new := value(3)])
        assert json.dumps([old, patched(old, patch_of(old, new))]) == text
