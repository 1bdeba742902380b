"""A worker or a reader of chats: main.py MODULE {work|read} ADDRESS"""

import importlib
import sys

import uvloop

module, role, address = sys.argv[1:]
uvloop.run(getattr(importlib.import_module(module), role)(address))
