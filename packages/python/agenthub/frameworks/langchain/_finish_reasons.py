"""Turns a finish reason that reports a failure into an error, and keeps that response out of the model's cache."""

import functools
from collections.abc import Callable, Sequence
from typing import Any

from langchain_core.caches import BaseCache
from langchain_core.exceptions import ModelAPIError, ModelConnectionError
from langchain_core.globals import get_llm_cache
from langchain_core.language_models import BaseChatModel
from langchain_core.outputs import Generation

from agenthub._workers.current import running_job
from agenthub.frameworks._shared.finish_reasons import ReportedFailure, reported_failure
from agenthub.frameworks._shared.private_names import require

REASON_FIELDS = "finish_reason", "stop_reason", "stopReason", "done_reason", "status"
CACHING_METHODS = "_generate_with_cache", "_agenerate_with_cache"


def reported_error(*messages: object) -> Exception | None:
    """Pass the chunks of a stream, because their sum concatenates a reason that the server repeats."""
    for fields in (getattr(each, "response_metadata", {}) for each in messages):
        unlisted = ReportedFailure("error") if fields.get("normalized_finish_reason") == "error" else None
        if failure := reported_failure(*map(fields.get, REASON_FIELDS)) or unlisted:
            return (ModelConnectionError if failure.is_outage else ModelAPIError)(failure.message)
    return None


def has_failure(generations: Sequence[Generation] | None) -> bool:
    return bool(generations and reported_error(getattr(generations[0], "message", None)))


class CacheWithoutFailures(BaseCache):
    """A model caches a response before any callback sees it. Each retry would get that failure again."""

    def __init__(self, cache: BaseCache) -> None:
        self._cache = cache

    def lookup(self, prompt: str, llm_string: str) -> Sequence[Generation] | None:
        return None if has_failure(found := self._cache.lookup(prompt, llm_string)) else found

    async def alookup(self, prompt: str, llm_string: str) -> Sequence[Generation] | None:
        return None if has_failure(found := await self._cache.alookup(prompt, llm_string)) else found

    def update(self, prompt: str, llm_string: str, return_val: Sequence[Generation]) -> None:
        if not has_failure(return_val):
            self._cache.update(prompt, llm_string, return_val)

    async def aupdate(self, prompt: str, llm_string: str, return_val: Sequence[Generation]) -> None:
        if not has_failure(return_val):
            await self._cache.aupdate(prompt, llm_string, return_val)

    def clear(self, **kwargs: Any) -> None:
        self._cache.clear(**kwargs)


def guard_caches() -> None:
    require("langchain-core", BaseChatModel, *CACHING_METHODS)
    wrap_caching_methods()


@functools.cache
def wrap_caching_methods() -> None:
    """No hook reaches the models that tools and nodes call. Outside a handler, these private methods are unchanged."""
    for name in CACHING_METHODS:
        setattr(BaseChatModel, name, guarded(getattr(BaseChatModel, name)))


def guarded(generate: Callable[..., object]) -> Callable[..., object]:
    @functools.wraps(generate)
    def call(model: BaseChatModel, *args: object, **kwargs: object) -> object:
        cache = get_llm_cache() if model.cache in (None, True) else model.cache
        if isinstance(cache, BaseCache) and running_job():
            model = model.model_copy(update={"cache": CacheWithoutFailures(cache)})
        return generate(model, *args, **kwargs)

    return call
