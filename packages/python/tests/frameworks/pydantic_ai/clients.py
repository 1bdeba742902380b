"""Models with the real clients of the providers, on the mock. Each imports its client late, because that is slow."""

from functools import partial

import httpx2
from programs import TLS, model_of
from pydantic_ai.models.openai import OpenAIResponsesModel


def anthropic(world):
    from anthropic import AsyncAnthropic
    from pydantic_ai.models.anthropic import AnthropicModel
    from pydantic_ai.providers.anthropic import AnthropicProvider

    http = httpx2.AsyncClient(verify=TLS, trust_env=False)
    client = AsyncAnthropic(base_url=world.origin, api_key="unused", max_retries=0, http_client=http)
    return AnthropicModel("mock", provider=AnthropicProvider(anthropic_client=client), settings={"max_tokens": 100})


def google(world, api=None):
    from google.genai.types import HttpRetryOptions
    from pydantic_ai.models.google import GoogleModel
    from pydantic_ai.providers.google import GoogleProvider

    http, once = httpx2.AsyncClient(verify=TLS, trust_env=False, timeout=600), HttpRetryOptions(attempts=1)
    provider = GoogleProvider(base_url=world.origin, api_key="unused", http_client=http, retry_options=once)
    return (api or GoogleModel)("gemini-mock", provider=provider)


def interactions(world):
    from pydantic_ai.models.google_interactions import GoogleInteractionsModel

    return google(world, GoogleInteractionsModel)


def bedrock_client(world):
    import boto3
    from botocore.config import Config

    keys = {"aws_access_key_id": "unused", "aws_secret_access_key": "unused"}
    config = Config(region_name="us-east-1", retries={"total_max_attempts": 1}, proxies={})
    return boto3.client("bedrock-runtime", endpoint_url=world.origin, config=config, **keys)


def bedrock(world):
    from pydantic_ai.models.bedrock import BedrockConverseModel
    from pydantic_ai.providers.bedrock import BedrockProvider

    return BedrockConverseModel("amazon.nova-pro-v1:0", provider=BedrockProvider(bedrock_client=bedrock_client(world)))


MODELS = {
    "chat": model_of,
    "responses": partial(model_of, api=OpenAIResponsesModel),
    "anthropic": anthropic,
    "google": google,
    "bedrock": bedrock,
}
