"""inferred_langchain.py before|after: the handlers of inferred.py with LangChain."""

from inferred import CALLS, Case, check, serve
from langchain.agents import create_agent
from langchain.agents.middleware import before_agent
from langchain.tools import ToolRuntime
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage
from langchain_core.outputs import ChatGeneration, ChatResult

from agenthub.frameworks.langchain import durable


class Model(BaseChatModel):
    @property
    def _llm_type(self):
        return "scripted"

    def bind_tools(self, tools, **options):
        return self

    def _generate(self, messages, stop=None, run_manager=None, **options):
        turn = len(messages) // 2
        calls = [{"name": "note", "id": f"call {turn}", "args": {}}] if turn < CALLS else []
        return ChatResult(generations=[ChatGeneration(message=AIMessage("Done.", tool_calls=calls))])


async def note(runtime: ToolRuntime[Case]) -> str:
    """Makes a note."""
    return runtime.context.note()


async def run(prompt, case, refuses):
    @before_agent
    def guard(state, runtime):
        check(refuses)

    agent = create_agent(Model(), [note], middleware=durable([guard], state=["notes"]))
    await agent.ainvoke({"messages": [("user", prompt)]}, context=case)


serve(run)
