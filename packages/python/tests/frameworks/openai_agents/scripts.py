"""Scripted models and tools. A model fails when it is called more often than its script allows."""

from agents import Usage, function_tool
from agents.testing import ModelStep, ScriptedModel, assistant_message, function_call

from agenthub import current_job

TOKENS = 13


def reply(*items):
    output = [assistant_message(item) if isinstance(item, str) else item for item in items]
    return ModelStep(output=output, usage=Usage(requests=1, input_tokens=10, output_tokens=3, total_tokens=TOKENS))


def model_of(*turns):
    """Each turn is a text, a tool call, a list of both, or an exception."""
    return ScriptedModel(
        [turn if isinstance(turn, Exception) else reply(*turn if isinstance(turn, list) else [turn]) for turn in turns]
    )


def call(name, call_id=None, **arguments):
    return function_call(name, arguments, call_id=call_id or name)


def outputs_seen(model, index=-1):
    """The outputs of tools in a request to the model."""
    return [item["output"] for item in model.calls[index].input if item.get("type") == "function_call_output"]


def refund_tool(**options):
    """Returns the tool, and the list of its refunds with their idempotency keys."""
    refunds = []

    def refund(euros: int = 500) -> str:
        refunds.append((euros, current_job().step_key))
        return f"refunded {euros}"

    return function_tool(refund, **options), refunds


def amounts(refunds):
    return [euros for euros, _ in refunds]
