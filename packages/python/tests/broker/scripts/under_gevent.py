"""Uses a hub in a process that gevent has patched. As with Gunicorn's `--preload`, the import may precede the patch."""

import importlib
import sys

from gevent import monkey

address, mailbox, variant = sys.argv[1:]
if variant == "preloaded":
    importlib.import_module("agenthub")
monkey.patch_all(thread=variant != "without threads")
if variant == "initialized":
    importlib.import_module("grpc.experimental.gevent").init_gevent()
agenthub = importlib.import_module("agenthub")


def handler(task, job):
    if task.text() == "slow":
        # A second requester looks the task up meanwhile, and with real threads would then read its events.
        job.sleep(3)
    return job.step("shout", task.text().upper)


def print_error(call):
    try:
        call()
    except RuntimeError as error:
        print(error)


if variant == "without threads":
    print_error(lambda: agenthub.Hub(address))
    sys.exit()
with agenthub.Hub(address, "shop") as hub, agenthub.Hub(address, "shop") as other:
    payload = "slow" if variant == "slow" else "quick"
    other.publish(mailbox, payload, id="a", keep_result=True, requester="shop").result()
    request = hub.request(mailbox, payload, id="a", keep_result=True)
    hub.work(mailbox, handler)
    print(request.result().text())
    print_error(lambda: hub.stream(mailbox))
    print_error(lambda: hub.events(mailbox, "a"))
    print_error(lambda: hub.request(mailbox, on_question=print))
