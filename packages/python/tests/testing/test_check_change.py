"""`check_change`, and held tasks. test/integration/client/harness.test.ts runs these tests."""

import asyncio
import uuid

import pytest

from agenthub import App


def step(name, value="done", **options):
    return lambda job, _: job.step(name, lambda: value, **options)


def mail(payload):
    return lambda job, _: job.request("type:mail", payload).result().text()


def ask(job, _):
    return job.ask("Sure?", answer=object)


def branch(job, _):
    return job.step("charge" if job.version < 2 else "pay", lambda: "other")


def app_of(calls, **options):
    """Each call gets the result of the one before."""
    app = App(**options)
    app.handler("type:mail")(lambda task: "sent")

    @app.handler("type:a")
    def handler(task, job):
        value = None
        for call in calls:
            value = call(job, value)
        return value

    return app


def change(agenthub, old, new, on_change="continue", **options):
    apps = app_of(old, version=1), app_of(new, version=2, on_change=on_change)
    return agenthub.check_change(*apps, "type:a", **{"answers": lambda _: True, "max_attempts": 1, **options})


def test_a_branch_on_the_version_a_changed_body_and_added_calls_pass(agenthub):
    random = [lambda job, _: job.step("id", lambda: uuid.uuid4().hex), lambda job, id: step("use", id, key=id)(job, id)]
    kept = [*random, mail("a"), ask]
    assert change(agenthub, [step("charge"), *kept], [branch, *kept, step("log"), mail("b")], "hold", id="a-1") == []


EDITS = {
    "a renamed step": ([step("a"), ask], [step("b"), ask], ["repeated", "changed", "repeated", "changed"]),
    "a renamed step beside a branch": ([step("charge"), step("a")], [branch, step("b")], ["repeated", "changed"]),
    "a wrapped step": ([step("a")], [lambda job, _: job.step("b", lambda: step("a")(job, 0))], ["repeated", "changed"]),
    "a new key": ([step("a")], [step("a", key="key")], ["repeated", "changed"]),
    "a changed payload": ([mail("a")], [mail("b")], ["repeated", "changed"]),
    "a dropped question": ([ask], [], ["dropped", "changed"]),
    "swapped steps": ([step("a", 1), step("a", 2)], [step("a", 2), step("a", 1)], ["swapped"]),
    "a new unit": ([step("a", 1)], [step("a", 100), lambda _, cents: cents // 100], ["differs"]),
    "a new type": ([step("a", 1)], [step("a", "1"), lambda _, text: text.strip()], ["failed"]),
}


@pytest.mark.parametrize(("old", "new", "kinds"), EDITS.values(), ids=EDITS)
def test_an_unsafe_edit_is_found(agenthub, old, new, kinds):
    assert [each.kind for each in change(agenthub, old, new, return_findings=True)] == kinds


def save(job, _):
    job.save("begun")


UNNOTICED_EDITS = {
    "a new format of a key": ([step("a", key="7")], [step("a", key="order-7")], ["repeated"]),
    "a renamed step after save": ([save, step("a")], [save, step("b")], ["repeated"]),
    "a dropped question after save": ([save, ask], [save], ["dropped"]),
}


@pytest.mark.parametrize(("old", "new", "kinds"), UNNOTICED_EDITS.values(), ids=UNNOTICED_EDITS)
def test_an_edit_that_holds_no_task_is_found(agenthub, old, new, kinds):
    assert [each.kind for each in change(agenthub, old, new, "hold", return_findings=True)] == kinds


def test_findings_fail_an_async_test_with_one_message(agenthub):
    def app_with(name):
        app = App()

        @app.handler("type:a")
        async def handler(task, job):
            await job.step(name, lambda: 1)
            await job.ask("Sure?", answer=object)

        return app

    with pytest.raises(AssertionError) as raised:
        asyncio.run(agenthub.check_change_async(app_with("a"), app_with("b"), "type:a", answers=[True]))
    assert ("  held, with a switch after step 1 ('a'): a task of type:a is held: ") in str(raised.value)


def test_the_check_does_not_pass_without_a_switch_or_with_unused_answers(agenthub):
    paid = []
    once = [lambda job, _: None if paid else job.step("a", lambda: paid.append(1))]
    with pytest.raises(AssertionError, match="the old code has no step"):
        change(agenthub, [], [])
    with pytest.raises(AssertionError, match="two runs of the old code differ"):
        change(agenthub, once, once)
    assert [each.kind for each in change(agenthub, once, once, reset=paid.clear, return_findings=True)] == ["changed"]
    with pytest.raises(AssertionError, match="were not asked for"):
        change(agenthub, [], [], answers=[True])


def test_a_new_call_fails_a_run_only_if_it_is_held(agenthub):
    looks = []
    calls = [lambda job, _: job.step("later" if looks else "first", lambda: looks.append(1)), ask]
    assert len(agenthub.run(app_of(calls, on_change="continue"), "type:a", answers=[True]).steps) == 2
    looks.clear()
    with pytest.raises(AssertionError, match=r'a task of type:a is held: step\("later"\) is new'):
        agenthub.run(app_of(calls), "type:a", answers=[True], check_replay=looks.clear)
