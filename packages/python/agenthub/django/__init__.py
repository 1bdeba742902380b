"""Add "agenthub.django" to `INSTALLED_APPS`, so that handlers and steps recover from lost database connections."""
