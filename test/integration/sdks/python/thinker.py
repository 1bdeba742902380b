"""Works on `type:think` until it is killed. If the broker denies that, it soon tries again."""

import sys

from agenthub import Hub
from agenthub._connection import session

session.DENIED_RETRY_MS = 100
hub = Hub(sys.argv[1], "thinker")
hub.work("type:think", lambda task, job: "thought")
hub.wait()
