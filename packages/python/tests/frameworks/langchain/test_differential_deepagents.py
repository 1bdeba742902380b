"""Deep agents behave the same without the adapter, with it, and after a crash at each step."""

import json
import re

import deepagents
import pytest
from deepagents.backends import CompositeBackend, FilesystemBackend, StateBackend, StoreBackend
from deepagents.backends.utils import create_file_data
from langchain.agents import create_agent
from langchain.agents.middleware import HumanInTheLoopMiddleware, TodoListMiddleware
from langchain.tools import tool
from langchain_openai import ChatOpenAI
from langgraph.store.memory import InMemoryStore
from mock_provider import Call, turns
from plain_or_durable import agent_of, chat, echo, effect_tool, last_text, talk, turn
from pydantic import BaseModel
from scripted import asking, call, model_of, reply, run

from agenthub.frameworks.deepagents import create_deep_agent
from agenthub.frameworks.langchain import durable

CLERK = {"name": "clerk", "description": "Works.", "system_prompt": "Work."}


def deep(world, *, model=None, as_middleware=False, **arguments):
    create = create_deep_agent if world.durable and not as_middleware else deepagents.create_deep_agent
    if world.durable and as_middleware:
        arguments["middleware"] = durable(arguments.get("middleware", ()))
    tools = arguments.pop("tools", [effect_tool(world, "mail"), effect_tool(world, "pay")])
    return create(model or chat(world), tools, **arguments)


def write(path, content="green tea"):
    return Call("write_file", {"file_path": path, "content": content})


def read(path):
    return Call("read_file", {"file_path": path})


def files_of(state):
    return {path: each["content"] for path, each in state["files"].items()}


def delegating(subagent, *replies, jobs=("job",)):
    parent = turns([Call("task", {"description": each, "subagent_type": subagent}) for each in jobs], echo)
    return lambda request: (parent if request.prompt == "Hello" else turns(*replies))(request)


def without_random_names(body):
    return json.loads(re.sub(r"session_[0-9a-f]+|[0-9a-f-]{36}", "random", json.dumps(body)))


@pytest.mark.parametrize("as_middleware", [False, True])
def test_files_that_are_written_edited_and_deleted(compare, as_middleware):
    async def program(world):
        agent = deep(world, as_middleware=as_middleware, middleware=[HumanInTheLoopMiddleware({"pay": True})])
        return files_of(await talk(world, agent, asking() | {"files": {"/old": create_file_data("old")}}))

    edit = Call("edit_file", {"file_path": "/a/.b", "old_string": "green", "new_string": "black"})
    model = turns([write("/a/.b"), Call("delete", {"file_path": "/old"})], Call("pay"), edit, echo)
    assert compare(program, model).result == {"/a/.b": "black tea"}


@pytest.mark.parametrize("start", [talk, turn])
def test_interrupt_on_with_a_refusal(compare, start):
    async def program(world):
        return last_text(await start(world, deep(world, interrupt_on={"pay": True, "mail": False}), asking()))

    model = turns([Call("mail"), Call("pay")], echo)
    seen = compare(program, model, answer=lambda *_: {"approved": False, "reason": "No money."})
    assert seen.effects == [("mail", "")]
    assert "No money." in seen.result


@pytest.mark.parametrize("start", [talk, turn])
@pytest.mark.parametrize("is_middleware", [False, True])
def test_refused_tools_that_return_directly(compare, start, is_middleware):
    async def program(world):
        rules = (
            {"middleware": [HumanInTheLoopMiddleware({"pay": True})]}
            if is_middleware
            else {"interrupt_on": {"pay": True}}
        )
        agent = deep(world, tools=[tool(effect_tool(world, "pay"), return_direct=True)], **rules)
        return last_text(await start(world, agent, asking()))

    model = turns([Call("pay", {"item": each}) for each in "ab"], "Sorry.")
    assert compare(program, model, answer=lambda *_: False).result == "Sorry."


@pytest.mark.parametrize(("subagent", "start"), [("clerk", talk), ("general-purpose", talk), ("clerk", turn)])
def test_a_subagent_with_files_and_an_inherited_approval(compare, subagent, start, monkeypatch):
    # No harness profile reaches the agents of this provider.
    monkeypatch.setattr(ChatOpenAI, "_get_ls_params", lambda *_, **__: {"ls_provider": "elsewhere"})

    async def program(world):
        return files_of(await start(world, deep(world, subagents=[CLERK], interrupt_on={"pay": True}), asking()))

    seen = compare(program, delegating(subagent, [write("/a"), Call("mail")], Call("pay"), echo))
    assert (seen.result, len(seen.effects), len(seen.run.questions)) == ({"/a": "green tea"}, 2, 1)


def test_concurrent_subagents_of_an_agent_with_only_the_middleware(compare):
    def program(world):
        return last_text(deep(world, as_middleware=True, subagents=[CLERK]).invoke(asking()))

    seen = compare(program, delegating("clerk", lambda each: Call("mail", {"item": each.prompt}), echo, jobs="ab"))
    assert seen.result == "mail a | mail b"
    assert [each.name for each in seen.run.steps].count("tool:mail") == 2


@pytest.mark.filterwarnings("ignore:.*forked subagents")
def test_a_forked_subagent_keeps_the_approvals_of_its_parent(compare):
    async def program(world):
        agent = deep(world, subagents=[CLERK | {"mode": "fork"}], middleware=[HumanInTheLoopMiddleware({"pay": True})])
        return last_text(await talk(world, agent))

    assert "rejected" in compare(program, delegating("clerk", Call("pay"), echo), answer=lambda *_: False).result


@pytest.mark.parametrize("is_durable", [True, False])
def test_a_compiled_subagent(compare, is_durable):
    def program(world):
        tools = [effect_tool(world, "mail")]
        runnable = agent_of(world, tools) if is_durable else create_agent(chat(world), tools)
        return last_text(deep(world, subagents=[CLERK | {"runnable": runnable}]).invoke(asking()))

    seen = compare(program, delegating("clerk", Call("mail"), echo), is_disturbed=is_durable)
    assert seen.result == "mail"


class Finding(BaseModel):
    score: int


def test_a_subagent_with_a_structured_response(compare):
    def program(world):
        return last_text(deep(world, subagents=[CLERK | {"response_format": Finding}]).invoke(asking()))

    assert compare(program, delegating("clerk", Call("Finding", {"score": 3}))).result == '{"score":3}'


def test_a_plan_and_a_skill(compare):
    todos = [{"content": "Brew", "status": "pending"}]

    def program(world):
        files = {"/skills/tea/SKILL.md": create_file_data("---\nname: tea\ndescription: Brews.\n---\nBoil water.")}
        state = deep(world, skills=["/skills/"], middleware=[TodoListMiddleware()]).invoke(asking() | {"files": files})
        return state["todos"], "Boil water." in last_text(state)

    model = turns([Call("write_todos", {"todos": todos}), read("/skills/tea/SKILL.md")], echo)
    assert compare(program, model).result == (todos, True)


def test_a_memory_on_disk_that_the_agent_edits(compare, tmp_path_factory):
    def program(world):
        if not world.store:
            world.store["folder"] = tmp_path_factory.mktemp("memory")
            (world.store["folder"] / "AGENTS.md").write_text("oolong")
        backend = FilesystemBackend(world.store["folder"], virtual_mode=True)
        return last_text(deep(world, backend=backend, memory=["/AGENTS.md"]).invoke(asking()))

    edit = Call("edit_file", {"file_path": "/AGENTS.md", "old_string": "oolong", "new_string": "sencha"})
    assert compare(program, turns(edit, lambda request: str("oolong" in request.system))).result == "True"


def test_files_in_a_store(compare):
    async def program(world):
        backend = CompositeBackend(StateBackend(), {"/kept/": StoreBackend(namespace=lambda _: ("files",))})
        return last_text(await deep(world, backend=backend, store=InMemoryStore()).ainvoke(asking()))

    assert "green tea" in compare(program, turns(write("/kept/a"), read("/kept/a"), echo)).result


def test_a_large_result_that_becomes_a_file(compare):
    def dump() -> str:
        """Dumps."""
        return "some words\n" * 10_000

    def program(world):
        return list(files_of(deep(world, tools=[dump]).invoke(asking())).values())

    assert compare(program, turns(Call("dump"), "Done.")).result == [dump()]


@pytest.mark.parametrize("as_middleware", [False, True])
def test_a_summary_of_a_long_history(compare, as_middleware):
    def model(request):
        return "The summary." if not request.tools else "Done." if request.results else Call("mail")

    async def program(world):
        history = [("user", "Hello"), ("assistant", "Hi " * 2200)] * 10
        small = chat(world, profile={"max_input_tokens": 20_000})
        state = await deep(world, model=small, as_middleware=as_middleware).ainvoke(
            {"messages": [*history, ("user", "Go")]}
        )
        return last_text(state), len(state["files"])

    seen = compare(program, model, normalize=without_random_names, is_disturbed=not as_middleware)
    assert (seen.error, seen.result) == (None, ("Done.", 1))


@pytest.mark.parametrize(("mode", "start", "files"), [("deny", talk, {}), ("interrupt", turn, {"/a": "green tea"})])
def test_permissions(compare, mode, start, files):
    async def program(world):
        rule = deepagents.FilesystemPermission(operations=["write"], paths=["/**"], mode=mode)
        return files_of(await start(world, deep(world, permissions=[rule]), asking()))

    assert compare(program, turns(write("/a"), echo)).result == files


def test_an_interrupt_that_nobody_can_answer_fails_the_task_although_it_is_caught(hub):
    model = model_of(reply("", call("ls", path="/")))
    agent = deepagents.create_deep_agent(model, interrupt_on={"ls": True}, middleware=durable())

    def handler(task, job):
        agent.batch([asking()], return_exceptions=True)

    assert "agenthub.frameworks.deepagents" in run(hub, handler).result.error


def test_outside_a_handler_the_agent_interrupts_as_usual():
    agent = create_deep_agent(model_of(reply("", call("ls", path="/"))), interrupt_on={"ls": True})
    assert agent.invoke(asking())["__interrupt__"][0].value["action_requests"][0]["name"] == "ls"


def test_the_option_hook_errors_is_refused():
    with pytest.raises(TypeError, match="`hook_errors` was removed"):
        create_deep_agent(model_of(), hook_errors="final")
