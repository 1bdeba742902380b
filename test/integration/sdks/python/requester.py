"""Prints the outcome of a request to the agent `old`."""

import sys

from agenthub import Hub

hub = Hub(sys.argv[1], "asker")
print(hub.request("old", id="t1", type="chat").result(timeout=20).outcome)
hub.close()
