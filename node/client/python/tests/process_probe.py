"""Prints what the SDK's import, a declaration and a handler's run each change in this process. test_process runs it."""

import ast
import atexit
import importlib
import importlib.util
import json
import logging
import os
import signal
import sys
import threading
import types
import warnings
from pathlib import Path

FRAMEWORKS = ("agents", "langgraph")  # a file whose path has one of these names may import that framework


def import_standard_modules() -> None:
    """Loads the SDK's dependencies first, so that their own exit hooks do not count, and their members are compared."""
    package = Path(importlib.util.find_spec("quorate").origin).parent
    for path in package.rglob("*.py"):
        is_adapter = any(name in str(path.relative_to(package)) for name in FRAMEWORKS)
        for node in () if is_adapter else ast.parse(path.read_text()).body:
            if isinstance(node, ast.Import):
                for alias in node.names:
                    importlib.import_module(alias.name)
            elif isinstance(node, ast.ImportFrom) and not node.level:
                module = importlib.import_module(node.module)
                for alias in node.names:
                    getattr(module, alias.name)  # a module may load a member at its first use


def members() -> dict[str, object]:
    """Returns the functions and classes of all other modules, and the members of those classes."""
    found: dict[str, object] = {}
    for module_name, module in list(sys.modules.items()):
        if module_name.partition(".")[0] in ("quorate", "__main__") or not isinstance(module, types.ModuleType):
            continue
        for name, value in vars(module).items():
            if callable(value):
                found[f"{module_name}.{name}"] = value
            if isinstance(value, type):
                found |= {f"{module_name}.{name}.{key}": member for key, member in vars(value).items() if callable(member)}
    return found


def settings() -> dict[str, object]:
    return {
        "threads": threading.enumerate(),
        "signals": [signal.getsignal(number) for number in signal.valid_signals()],
        "exit hooks": (atexit._ncallbacks(), len(threading._threading_atexits)),
        "environment": dict(os.environ),
        "import hooks": [*sys.meta_path, *sys.path_hooks, *sys.path],
        "tracing": (sys.gettrace(), sys.getprofile(), threading.gettrace(), sys.get_asyncgen_hooks()),
        "limits": (sys.getrecursionlimit(), sys.getswitchinterval()),
        "warning filters": list(warnings.filters),
        "logging": (logging.root.level, list(logging.root.handlers)),
        "open files": sorted(os.listdir("/dev/fd")),
    }


def changes_since(before: dict[str, object], modules: set[str]) -> list[str]:
    after = members() | settings()
    added = [name for name in after.keys() - before.keys() if name.rpartition(".")[0] in modules | before.keys()]
    return sorted(added + [name for name, value in before.items() if after.get(name) != value])


def main() -> None:
    import_standard_modules()
    before = members() | settings()
    modules = set(sys.modules)
    quorate = importlib.import_module("quorate")
    testing = importlib.import_module("quorate.testing")
    changes = {"import": changes_since(before, modules)}
    app = quorate.App("https://node.invalid")
    task = app.task("probe:process")(lambda t: None)
    changes["declaration"] = changes_since(before, modules)
    testing.run(app, task, None).result()
    changes["handler"] = changes_since(before, modules)
    print(json.dumps(changes))


if __name__ == "__main__":
    main()
