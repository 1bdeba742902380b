"""Gets Ctrl-C while it is in `Hub.wait`."""

import signal
import sys
import threading
import traceback

from agenthub import Hub


def interrupt(main):
    while "join" not in [frame.name for frame in traceback.extract_stack(sys._current_frames()[main])]:
        pass
    signal.pthread_kill(main, signal.SIGINT)


hub = Hub(sys.argv[1], "patient")
threading.Thread(target=interrupt, args=[threading.get_ident()]).start()
hub.wait()
print("ended")
