"""Version 0.32 of the SDK has added skills. With an earlier one, an agent gets a stand-in for their plan."""

from types import SimpleNamespace

import agents
import pytest
from mock_provider import Call, turns
from programs import agent_of, output_of, report, tool_of

HAS_SKILLS = hasattr(agents, "Skill")
RESOURCE, SCRIPT = "references/fees.md", "scripts/pay.py"
READ = Call("read_skill", {"skill_name": "pay"})
USES = {
    RESOURCE: Call("read_skill_resource", {"skill_name": "pay", "path": RESOURCE}),
    SCRIPT: Call("run_skill_script", {"skill_name": "pay", "path": SCRIPT, "args": []}),
}


@pytest.fixture
def skilled(tmp_path):
    """Returns an agent with the skill `pay`, which has this file beside its procedure."""

    def skilled(world, file, *, is_selected=False, is_in_plugin=False, **options):
        if not HAS_SKILLS:
            agent = agent_of(world, "b", **options)
            agent._skill_plan = plan_of(file, is_selected)
            return agent

        from agents.skills import ScriptRuntime

        async def run_script(*_):
            world.effect("script")
            return "Paid."

        (tmp_path / "SKILL.md").write_text("---\nname: pay\ndescription: Pays.\n---\nPay the bill.")
        if file:
            (tmp_path / file).parent.mkdir(exist_ok=True)
            (tmp_path / file).write_text("# No fees.")
        runtime = ScriptRuntime(runner=run_script, runtime_id="test", extensions=[".py"], needs_approval=True)
        access = {"allow_scripts": True, "script_runtime": runtime} if file == SCRIPT else {}
        skills = [agents.Skill.from_directory(tmp_path, **access)]
        options |= {"plugins": [agents.Plugin("shop", skills=skills)]} if is_in_plugin else {"skills": skills}
        config = {"selected_skills": ["pay"] * is_selected, "allow_resources": file != SCRIPT}
        return agent_of(world, "b", skill_config=config, **options)

    return skilled


def plan_of(file, is_selected):
    skill = SimpleNamespace(name="pay", _pin="pin")
    binding = SimpleNamespace(
        selected=[skill] * is_selected,
        scripts=[SimpleNamespace(skill=skill)] * (file == SCRIPT),
        resource_pins=["pin"] * (file == RESOURCE),
    )
    return SimpleNamespace(skills=binding, registrations=[SimpleNamespace(skill=skill)])


@pytest.mark.parametrize("file", USES)
@pytest.mark.parametrize("place", ["agent", "plugin", "handoff"])
def test_a_skill_with_files_that_the_model_must_select_fails_the_task(run, provider, skilled, file, place):
    async def handler():
        agent = skilled(provider, file, is_in_plugin=place == "plugin")
        first = agent_of(provider, handoffs=[agents.handoff(agent)]) if place == "handoff" else agent
        return await output_of(SimpleNamespace(durable=True), first)

    provider.reset(lambda request: Call("transfer_to_b") if request.model == "a" else "Done.")
    ended = run(handler)
    assert "the skill 'pay' of the agent 'b' has resources or scripts" in ended.output
    assert "list it in `selected_skills`" in ended.output
    assert ended.result.attempts == 1
    assert "b" not in [each.model for each in provider.requests]


@pytest.mark.parametrize(
    ("file", "is_approved", "result"),
    [(RESOURCE, True, "No fees."), (SCRIPT, True, "Paid."), (SCRIPT, False, "not approved")],
)
def test_a_selected_skill_has_its_files_and_approvals(compare, skilled, file, is_approved, result):
    async def program(world):
        return await output_of(world, skilled(world, file, is_selected=True))

    model = turns(USES[file], report) if HAS_SKILLS else turns(result)
    assert result in compare(program, model, answer=lambda *_: is_approved).result


def test_the_model_may_read_a_skill_without_files_beside_an_approval(compare, skilled):
    async def program(world):
        return await output_of(world, skilled(world, None, tools=[tool_of(world, "send", needs_approval=True)]))

    assert "send is done" in compare(program, turns([READ] * HAS_SKILLS + [Call("send")], report)).result


def test_a_plan_with_a_changed_name_fails_the_task(run, provider):
    agent = agent_of(provider)
    agent._skill_plan = plan_of(RESOURCE, False)
    del agent._skill_plan.skills.resource_pins

    async def handler():
        return await output_of(SimpleNamespace(durable=True), agent)

    provider.reset(turns("Done."))
    assert "the adapter needs `resource_pins`" in run(handler).output
    assert provider.requests == []
