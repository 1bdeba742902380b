"""Publishes from each kind of child process without waiting for the ack, and prints the ids."""

import multiprocessing
import sys
import threading
from concurrent.futures import ProcessPoolExecutor

from agenthub import Hub

ADDRESS, MAILBOX = sys.argv[1:]


def publish(name):
    Hub(ADDRESS).publish(MAILBOX, id=name)


def publish_after_the_main_thread(name):
    hub = Hub(ADDRESS)

    def late():
        threading.main_thread().join()
        hub.publish(MAILBOX, id=name)

    threading.Thread(target=late).start()


def in_process(context, name, target=publish):
    process = context.Process(target=target, args=[name])
    process.start()
    process.join()


def in_late_thread(context, name):
    in_process(context, name, publish_after_the_main_thread)


def in_pool(context, name):
    with context.Pool(1) as pool:
        pool.apply(publish, [name])


def in_executor(context, name):
    with ProcessPoolExecutor(1, context) as executor:
        executor.submit(publish, name)


if __name__ == "__main__":
    for run, methods in {
        in_process: ["fork", "forkserver", "spawn"],
        in_late_thread: ["fork"],
        in_pool: ["fork", "spawn"],
        in_executor: ["fork", "forkserver"],
    }.items():
        for method in methods:
            name = f"{run.__name__} {method}"
            run(multiprocessing.get_context(method), name)
            print(name, flush=True)
