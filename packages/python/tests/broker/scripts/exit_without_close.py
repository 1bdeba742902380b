"""Exits while its publishes are pending. The first one is too large for a broker with a limit of 1 KiB."""

import sys

from agenthub import Hub

hub = Hub(sys.argv[1], "hasty")
hub.publish("notebook", b"x" * 2000)
hub.publish("notebook", "a note")
