"""Streams 200 numbers to itself, and waits for a line of input after the first half."""

import sys

from agenthub import Hub
from agenthub._queries import subscriptions

subscriptions.SILENCE_S = 1


def count(task, job):
    yield from range(100)
    sys.stdin.readline()
    yield from range(100, 200)


with Hub(sys.argv[1]) as hub:
    hub.work("counter", count)
    numbers = []
    for event in hub.stream("counter", max_attempts=1):
        if event.kind == "output":
            numbers.append(event.content.json())
            if numbers[-1] == 99:
                print("halfway", flush=True)
    print(numbers == list(range(200)), event.result.outcome)
