"""Prints the exit status of a child that uses its parent's hub: 0 if the error says what to do."""

import os
import sys

from agenthub import Hub

address, mailbox = sys.argv[1:]
with Hub(address, "parent") as hub:
    hub.publish(mailbox).result(timeout=20)
    if not (child := os.fork()):
        try:
            hub.request(mailbox)
        except RuntimeError as error:
            sys.exit("create a Hub after the fork" not in str(error))
        sys.exit("the request was not refused")
    print(os.waitpid(child, 0)[1])
