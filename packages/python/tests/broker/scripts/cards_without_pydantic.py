"""Describes two workers while Pydantic can't be imported. The broker's policy allows only the first."""

import sys

sys.modules["pydantic"] = None

from agenthub import Hub, HubError

with Hub(sys.argv[1]) as hub:
    hub.work("type:echo", lambda task, job: task.text(), input={"type": "string"})
    try:
        hub.work("type:other", print, description="Not allowed.")
    except HubError as error:
        print(error.code.name)
    print(hub.request("type:echo", "hello").result(40).text(), [card.mailbox for card in hub.cards()])
