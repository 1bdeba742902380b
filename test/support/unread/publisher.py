"""The Python publisher of publishers.ts. The SDK retries a refusal, so this prints its warning, if there is one."""

import logging
import os
import sys

import agenthub


class EndAtWarning(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if "refuses" in record.getMessage():
            print(record.getMessage(), flush=True)
            os._exit(0)


logging.getLogger("agenthub").addHandler(EndAtWarning())
address, mailbox, payload, count = sys.argv[1:]
with agenthub.Hub(address) as hub:
    batch = [agenthub.task(mailbox, payload, requester="job") for _ in range(1000)]
    for _ in range(0, int(count), len(batch)):
        hub.publish_batch(batch).result()
