"""Middleware for LangChain's `create_agent`. Needs the extra `langchain`."""

from agenthub.frameworks.langchain._middleware import durable

__all__ = ["durable"]
