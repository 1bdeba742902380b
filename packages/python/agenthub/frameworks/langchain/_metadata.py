"""Gives a streamed message the metadata that LangChain adds only to a response that was not streamed."""

import sys
from typing import Any

from langchain_core.messages import AIMessage


def complete_metadata(message: AIMessage) -> None:
    known, usage = message.response_metadata, message.usage_metadata
    added: dict[str, Any] = {}
    if known.get("model_provider") == "anthropic":
        added = {"model": known.get("model_name"), "usage": usage and anthropic_usage(usage)}
    # Only the Responses API has a status, and its stream ends with the whole response.
    elif known.get("model_provider") == "openai" and "status" not in known:
        added = dict.fromkeys(("finish_reason", "logprobs", "system_fingerprint"))
        added["token_usage"] = usage and openai_usage(usage)
        if known.get("normalized_finish_reason") != "refusal":
            message.additional_kwargs.setdefault("refusal", None)
    message.response_metadata = added | known


def openai_usage(usage: Any) -> dict[str, Any]:
    counts: dict[str, Any] = {
        "completion_tokens": usage["output_tokens"],
        "prompt_tokens": usage["input_tokens"],
        "total_tokens": usage["total_tokens"],
        "completion_tokens_details": renamed(
            usage.get("output_token_details", {}), audio="audio_tokens", reasoning="reasoning_tokens"
        ),
        "prompt_tokens_details": renamed(
            usage.get("input_token_details", {}),
            audio="audio_tokens",
            cache_read="cached_tokens",
            cache_creation="cache_write_tokens",
        ),
    }
    # The client's class adds the other fields of its version. The client is an optional package.
    types = sys.modules.get("openai.types")
    return dict(types.CompletionUsage.model_construct(**counts).model_dump()) if types else counts


def anthropic_usage(usage: Any) -> dict[str, Any]:
    """Unlike LangChain, Anthropic does not count the tokens of its cache as input."""
    details = usage.get("input_token_details", {})
    by_lifetime = {name: count for name, count in details.items() if name.startswith("ephemeral_")}
    read, written = details.get("cache_read"), sum(by_lifetime.values()) or details.get("cache_creation")
    return {
        "input_tokens": usage["input_tokens"] - (read or 0) - (written or 0),
        "output_tokens": usage["output_tokens"],
        "cache_read_input_tokens": read,
        "cache_creation_input_tokens": written,
        "output_tokens_details": renamed(usage.get("output_token_details", {}), reasoning="thinking_tokens"),
    }


def renamed(details: dict[str, int], **names: str) -> dict[str, int | None] | None:
    """LangChain prefixes some counts with the service tier."""
    counts = {name.removeprefix("priority_").removeprefix("flex_"): count for name, count in details.items()}
    return {new: counts.get(old) for old, new in names.items()} if counts.keys() & names.keys() else None
