"""The load program for steps. ../load.ts describes its argument, and the JSON that it prints."""

import importlib
import json
import sys

options = json.loads(sys.argv[1])
# A process imports only the client that it measures. The suffix keeps a module from hiding the package of that name.
system = importlib.import_module(f"{options['system']}_system")
print(json.dumps(getattr(system, options["load"])(options)))
