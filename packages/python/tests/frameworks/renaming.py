"""Changes an installed framework as a later release might."""

import contextlib
import sys


@contextlib.contextmanager
def renamed_class(module, name, *, keeps_alias=False):
    """The module has the class under a new name, and the code that uses the class still finds it."""
    kind, changed = getattr(module, name), type(sys)(module.__name__)
    vars(changed).update(vars(module), Renamed=kind, **{name: kind})
    if not keeps_alias:
        del vars(changed)[name]
        vars(changed).pop("__getattr__", None)
    origin = kind.__module__
    kind.__name__, kind.__module__, sys.modules[module.__name__] = "Renamed", "elsewhere", changed
    try:
        yield
    finally:
        kind.__name__, kind.__module__, sys.modules[module.__name__] = name, origin, module


def rename_constant(monkeypatch, package, value):
    """Each module of the package that has imported the text gets another one."""
    for module in [each for name, each in sys.modules.items() if name.partition(".")[0] == package]:
        for name in [name for name, each in vars(module).items() if isinstance(each, str) and each == value]:
            monkeypatch.setattr(module, name, f"{value}_renamed")
