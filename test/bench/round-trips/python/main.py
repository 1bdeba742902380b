"""The load program for Python: a worker or a requester. typescript/system.ts describes its argument."""

import importlib
import json
import sys

from load import Options

options = Options(json.loads(sys.argv[1]))
# A process imports only the client that it measures. The suffix keeps a module from hiding the package of that name.
system = importlib.import_module(f"{options.system}_system")
system.work(options) if options.role == "worker" else system.request(options)
