"""Edits an agent whose task has charged a card, and waits for the approval of a refund."""

import asyncio
import uuid
from dataclasses import dataclass

import pytest
from mock_provider import Call
from waiting import TIMEOUT_S, state_of, until


@dataclass(frozen=True)
class Code:
    prompt: str = "Refund me."
    instructions: str = "Help."
    model: str = "small"
    temperature: float = 0
    name: str | None = None
    tools: tuple = ("charge", "refund")
    conditional: str = ""
    """The tool that a function enables."""
    with_currency: str = ""
    """The tool that has one more argument."""
    approval: object = True
    """Of the refund: a boolean, or a function that returns one."""
    answerers: tuple | None = None
    steps: tuple = ("load",)
    is_wrapped: bool = False


OLD = Code()
EDITS = {
    "unchanged": OLD,
    "instructions": Code(instructions="Be brief."),
    "model": Code(model="large", temperature=1),
    "added tool": Code(tools=("mail", *OLD.tools)),
    "added conditional tool": Code(tools=("mail", *OLD.tools), conditional="mail"),
    "dropped approval": Code(approval=False),
    "name": Code(name="clerk"),
    "argument of finished tool": Code(with_currency="charge"),
    "argument of waiting tool": Code(with_currency="refund"),
    "renamed finished tool": Code(tools=("charge_card", "refund")),
    "renamed waiting tool": Code(tools=("charge", "refund_order")),
    "removed finished tool": Code(tools=("refund",)),
    "wrapped": Code(is_wrapped=True),
    "inserted step": Code(steps=("load", "check")),
    "removed step": Code(steps=()),
}
ALWAYS_HELD = {"wrapped", "inserted step", "removed step"}


def model(request):
    """Calls each tool until it has its result or a refusal. As with a real model, each call has a new id."""
    for action in "charge", "refund":
        if not any(f"{action} done" in each or "Too much" in each for each in request.results):
            for tool in (each.get("function", each) for each in request.body["tools"]):
                if tool["name"].startswith(action):
                    return Call(tool["name"], dict.fromkeys(tool["parameters"]["required"], "x"), uuid.uuid4().hex)
    return request.results[-1]


def two_refunds(request):
    return " ".join(request.results) or [Call("refund", {"order": each}) for each in "ab"]


class Site:
    """One task. `agent(site, code)` runs the framework's agent, and returns its text."""

    def __init__(self, hub, mailbox, provider, agent):
        self.hub, self.mailbox, self.url, self.agent = hub, mailbox, provider.url, agent
        self.effects, self.store, self.error = [], {}, None
        provider.reset(model)
        self.result = hub.request(mailbox, id="1", retain=True, max_attempts=1)
        until(lambda: state_of(hub, mailbox, "1"))

    def tools(self, code):
        return {name: tool_of(self, name, has_currency=name == code.with_currency) for name in code.tools}

    def handler(self, code):
        async def handler(task, job):
            for name in code.steps:
                await job.step(name, lambda: None)
            try:
                run = self.agent
                return await (job.step("agent", lambda: run(self, code)) if code.is_wrapped else run(self, code))
            except Exception as error:  # noqa: BLE001 - a hold must not end here.
                return f"caught {error!r}"

        return handler

    def deploy(self, code, **options):
        """Runs a worker until the task waits, is held or has ended. Returns "suspended", "held" or the result."""
        was_held = "held" in self.warnings()

        def outcome():
            if self.result.done():
                return self.result.result().text()
            task = self.hub.get_task(self.mailbox, "1").result(TIMEOUT_S)
            is_held = not was_held and any(each.kind == "held" for each in task.replay_warnings)
            return "held" if is_held else task.state == "suspended" and "suspended"

        async def work():
            worker = self.hub.work(self.mailbox, self.handler(code), **options)
            try:
                return await asyncio.to_thread(until, outcome)
            finally:
                await asyncio.to_thread(worker.close)

        return asyncio.run(work())

    def begin(self, code, answer):
        assert self.deploy(code) == "suspended"
        self.answer(answer)

    def answer(self, answer):
        question = self.hub.get_task(self.mailbox, "1").result(TIMEOUT_S).question
        self.hub.answer(self.mailbox, "1", answer, question=question.number).result(TIMEOUT_S)

    def warnings(self):
        task = self.hub.get_task(self.mailbox, "1", include_history=True).result(TIMEOUT_S)
        return [each.kind for each in task.replay_warnings]


def tool_of(site, name, *, has_currency):
    # A list in the closure would count as state that a later run lacks.
    action, note, error = name.partition("_")[0], site.effects.append, site.error

    async def plain(order: str) -> str:
        note(action)
        if error:
            raise error
        return f"{action} done"

    async def extended(order: str, currency: str) -> str:
        return await plain(order)

    function = extended if has_currency else plain
    function.__name__ = function.__doc__ = name
    return function


REFUSAL = {"approved": False, "reason": "Too much"}


class Deployments:
    """A subclass has `agent`, the edits that are `held` only with its framework, and those that are `asked_again`."""

    held = asked_again = ()
    asks_one_by_one = True
    """Whether the second call of a response has no question yet, so that its step is new without the rule."""

    @pytest.fixture
    def site(self, hub, mailbox, provider):
        return Site(hub, mailbox, provider, self.agent)

    @pytest.mark.parametrize(
        "edit",
        [
            pytest.param(each, marks=[pytest.mark.short] * (each in ("model", "renamed finished tool")))
            for each in EDITS
        ],
    )
    def test_each_tool_runs_once(self, site, edit):
        site.begin(OLD, answer=True)
        outcome, is_held = site.deploy(EDITS[edit]), edit in (*ALWAYS_HELD, *self.held)
        if is_held:
            assert outcome == "held"
            assert site.effects == ["charge"]
            outcome = site.deploy(OLD)
        elif edit in self.asked_again:
            assert outcome == "suspended"
            assert site.effects == ["charge"]
            site.answer(True)
            outcome = site.deploy(EDITS[edit])
        assert outcome == "refund done"
        assert site.effects == ["charge", "refund"]
        assert is_held or site.warnings() == []

    @pytest.mark.parametrize("on_change", ["hold", "continue"])
    @pytest.mark.parametrize(
        ("old", "new"),
        [
            pytest.param(OLD, Code(approval=False), id="dropped", marks=pytest.mark.short),
            pytest.param(OLD, Code(approval=lambda *_: False), id="new limit"),
            pytest.param(Code(approval=lambda *_: True), Code(approval=False), id="dropped limit"),
            pytest.param(OLD, Code(answerers=("group:managers",)), id="other answerers"),
        ],
    )
    def test_a_refusal_stands(self, site, old, new, on_change):
        site.begin(old, REFUSAL)
        assert "Too much" in site.deploy(new, on_change=on_change)
        assert (site.effects, site.warnings()) == (["charge"], [])

    def test_an_open_question_outlives_its_rule(self, site, provider):
        """The first of two answers starts a run while the other call still waits."""
        provider.reset(two_refunds)
        outcome = site.deploy(OLD)
        while outcome == "suspended":
            site.answer(REFUSAL)
            outcome = site.deploy(Code(approval=False))
        assert site.effects == []
        assert outcome == "held" if self.asks_one_by_one else outcome.count("Too much") == 2

    @pytest.mark.short
    def test_another_input_is_held(self, site):
        site.begin(OLD, answer=True)
        assert (site.deploy(Code(prompt="Refund Bob.")), site.effects) == ("held", ["charge"])
        assert site.deploy(Code(prompt="Refund Bob."), on_change="continue") == "refund done"
        assert site.warnings() == ["held", "changed"]

    def test_a_tool_that_raises_runs_once(self, site):
        site.error = ValueError("Too much")
        assert "Too much" in site.deploy(OLD)
        assert site.effects == ["charge"]
