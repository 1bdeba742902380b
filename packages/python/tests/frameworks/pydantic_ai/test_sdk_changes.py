"""A release of Pydantic AI that has renamed the class of a stream lets no cut or blocked answer pass."""

import importlib

import pytest
from clients import MODELS
from mock_provider import Reply
from renaming import renamed_class
from scripted import answering, durable

CUT = Reply("The refund of 4", cut=True)
STREAMS = [
    pytest.param("chat", "openai", "OpenAIStreamedResponse", CUT, marks=pytest.mark.short),
    ("bedrock", "bedrock", "BedrockStreamedResponse", CUT),
    ("google", "google", "GeminiStreamedResponse", Reply("First, take", finish="content_filter")),
]


@pytest.mark.parametrize(("api", "module", "name", "fault"), STREAMS)
def test_a_missing_class_fails_the_task_at_once(run, provider, api, module, name, fault):
    provider.reset(lambda request: fault)
    agent = durable(MODELS[api](provider))
    with renamed_class(importlib.import_module(f"pydantic_ai.models.{module}"), name):
        result = run(answering(agent)).result
    assert f"the adapter needs `{name}`, which pydantic-ai-slim" in result.error
    assert (result.attempts, len(provider.requests)) == (1, 1)


@pytest.mark.parametrize(("api", "module", "name", "fault"), STREAMS[:2])
def test_an_alias_is_enough(run, provider, api, module, name, fault):
    provider.reset(lambda request: "All of it." if request.repeats else fault)
    with renamed_class(importlib.import_module(f"pydantic_ai.models.{module}"), name, keeps_alias=True):
        assert run(answering(durable(MODELS[api](provider)))).output == "All of it."
