"""Builds the agents of a generated case."""

from functools import partial

from generated.program import TIMEOUT_S, Receipt
from langchain.agents import middleware as mw
from langchain.agents.structured_output import ProviderStrategy, ToolStrategy
from langgraph.checkpoint.memory import InMemorySaver
from plain_or_durable import agent_of, chat, last_text, resuming, turn
from scripted import asking

OUTPUTS = {"tool": ToolStrategy(Receipt), "native": ProviderStrategy(Receipt)}
LIMITING_MIDDLEWARE = {
    "model calls": mw.ModelCallLimitMiddleware,
    "model calls, raising": partial(mw.ModelCallLimitMiddleware, exit_behavior="error"),
    "tool calls": mw.ToolCallLimitMiddleware,
    "tool calls, raising": partial(mw.ToolCallLimitMiddleware, exit_behavior="error"),
}
LIMITS = "recursion_limit", "max_concurrency", *LIMITING_MIDDLEWARE
VARIANTS = ("run_turn",)
# With what can exceed each.
TIMEOUTS = {"model": ["model"], "step_timeout": ["model", "tool"]}


def is_supported(case):
    # LangChain completes the broken JSON of a stream, and the adapter refuses to.
    if (case.streams or case.api == "responses") and any("broken arguments" in turn for turn in case.turns):
        return False
    # LangChain also asks about a call that the limit blocks, and the model then gets two results for a refused one.
    if case.approvals and case.limit.startswith("tool calls"):
        return False
    # Outside `run_turn`, an approval does not end the invocation. Without the adapter it does, and the counts start again.
    if case.approvals and not case.variant and case.limit.startswith(("model calls", "recursion_limit")):
        return False
    # A `step_timeout` that has fired is not recorded.
    if case.timeout == "step_timeout" and case.is_slow:
        return False
    # A fallback model is called in the step of the first model, so its error repeats the invalid response before it.
    is_invalid = case.output == "native" and any(turn in ("invalid output", "empty", "refusal") for turn in case.turns)
    if is_invalid and case.fallback == "framework" and case.disturbance == "error":
        return False
    # The checkpoints of a release would be in another process.
    return not (case.variant and case.disturbance == "release")


def model_of(world, name):
    case = world.case
    timeout = TIMEOUT_S if case.timeout == "model" and name == "main" else None
    # LangChain omits the status of a streamed item of the Responses API.
    streaming = {"streaming": True} if case.streams or case.api == "responses" else {}
    return chat(world, name, use_responses_api=case.api == "responses", timeout=timeout, **streaming)


async def run(world, name, functions, middleware=(), config=None, **options):
    case = world.case
    approval = [mw.HumanInTheLoopMiddleware({"pay": True})] if case.approvals else []
    agent = agent_of(world, functions, [*middleware, *approval], model=model_of(world, name), name=name, **options)
    if name == "main" and case.timeout == "step_timeout":
        agent.step_timeout = TIMEOUT_S
    agent = agent.with_config(config or {})
    if name == "main" and case.variant == "run_turn":
        state = await turn(world, agent, asking(name))
    elif world.durable or not case.approvals:
        state = await agent.ainvoke(asking(name))
    else:
        state = await resuming(world, agent.copy({"checkpointer": InMemorySaver()}), asking(name))
    return state.get("structured_response") or last_text(state)


async def run_main(world, functions):
    case, middleware, config = world.case, [], {}
    if case.limit in LIMITING_MIDDLEWARE:
        middleware.append(LIMITING_MIDDLEWARE[case.limit](run_limit=case.allowance))
    elif case.limit:
        config[case.limit] = case.allowance * (2 if case.limit == "recursion_limit" else 1)
    if case.fallback == "framework":
        middleware.append(mw.ModelFallbackMiddleware(model_of(world, "spare")))
    return await run(world, "main", functions, middleware, config, response_format=OUTPUTS.get(case.output))


async def run_second(world, functions):
    return await run(world, "second", functions)
