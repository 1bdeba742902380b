"""The settings for with_django.py."""

import os

INSTALLED_APPS = ["agenthub.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ.get("PGDATABASE", "postgres")}}
