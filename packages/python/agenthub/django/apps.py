"""The module in which Django finds the configuration of an installed app."""

from django.apps import AppConfig  # type: ignore[import-untyped]
from django.db.backends.signals import connection_created  # type: ignore[import-untyped]

from agenthub._base.threads import thread_cleanups
from agenthub.django._connections import add_health_check, close_connections


class AgentHubConfig(AppConfig):  # type: ignore[misc]
    """Manages the database connections of all handlers in this process."""

    name = "agenthub.django"
    label = "agenthub_django"

    def ready(self) -> None:
        """Called by `django.setup()`."""
        connection_created.connect(add_health_check)
        thread_cleanups.add(close_connections)
