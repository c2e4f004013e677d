"""The SDK's layout keeps stored values readable, and its checks reject what they should. The tests need no cluster."""

import pickle
import sys
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import check_imports
import check_introspection
import quorate

MODULES = (
    *("__init__", "_app", "_errors", "_core/codec", "_core/config", "_introspection/threads", "_steps/store"),
    *("_steps/tool_state/patch", "_worker/worker", "_memory/cluster", "_adapters/langgraph/calls"),
    "_adapters/openai_agents/tool",
)


class StoredNames(unittest.TestCase):
    """LangGraph reads a value as None if it cannot import the module that the checkpoint names."""

    def test_results_and_errors_keep_their_modules(self) -> None:
        errors = [name for name in quorate.__all__ if name.endswith("Error")]
        for module, names in {
            "quorate._errors": [*errors, "Cancelled", "Suspended"],
            "quorate._records": ["Event", "File", "Step", "Ticket"],
            "quorate._context": ["Handoff", "Reservation"],
            "quorate._query": ["BulkResult"],
            "quorate._rules": ["Limit"],
            "quorate._effects": ["Verdict"],
            "quorate._middleware": ["AttemptInfo", "StepInfo"],
        }.items():
            for name in names:
                self.assertEqual(getattr(quorate, name).__module__, module, name)

    def test_an_outage_in_a_pickle_of_an_earlier_release_loads(self) -> None:
        stored = b"\x80\x02cquorate._outages\nOutage\n)\x81}X\x05\x00\x00\x00resetK\x07sb."
        self.assertEqual(pickle.loads(stored).reset, 7)


class Imports(unittest.TestCase):
    def problems(self, module: str, source: str) -> list[str]:
        sources = {f"quorate/{name}.py": "" for name in MODULES} | {f"quorate/{module}.py": source}
        return list(check_imports.import_problems(sources))

    def test_an_import_against_the_order_fails(self) -> None:
        for module, source in (
            ("_core/codec", "from .._steps.store import StepStore"),
            ("_core/codec", "from .._steps import store as _store"),
            ("_core/codec", "import quorate._steps.store"),
            ("_core/codec", "def late():\n    from .._introspection.threads import track_threads"),
            ("_core/codec", "if TYPE_CHECKING:\n    pass\nelse:\n    from .._steps.store import StepStore"),
            ("_core/codec", "importlib.import_module('.._steps.store', __package__)"),
            ("_errors", "from ._steps.store import StepStore"),
            ("_steps/tool_state/patch", "from ..._worker.worker import Worker"),
            ("_worker/worker", "from .. import App"),
            ("_worker/worker", "from .._memory.cluster import MemoryCluster"),
            ("_memory/cluster", "from .._adapters.langgraph import calls"),
            ("_adapters/langgraph/calls", "from ..openai_agents.tool import ToolCall"),
            ("_adapters/langgraph/calls", "from ..._app import App"),
        ):
            with self.subTest(module=module, source=source):
                self.assertRegex("".join(self.problems(module, source)), rf"^quorate/{module}.py:\d: \S+ may not import quorate")

    def test_other_imports_pass(self) -> None:
        for module, source in (
            ("_steps/store", "from .._core import codec\nfrom .._errors import StepError\nfrom .tool_state import patch"),
            ("_core/codec", "if TYPE_CHECKING:\n    from .._steps.store import StepStore"),
            ("_adapters/langgraph/calls", "from langgraph import types\nfrom ..._worker.worker import Worker"),
            ("_app", "from ._memory.cluster import MemoryCluster"),
        ):
            with self.subTest(module=module, source=source):
                self.assertEqual(self.problems(module, source), [])

    def test_a_cycle_inside_a_folder_fails(self) -> None:
        sources = {"quorate/_core/a.py": "from . import b", "quorate/_core/b.py": "def late():\n    from .a import x"}
        self.assertRegex("".join(check_imports.import_problems(sources)), "^import cycle: ")

    def test_a_file_without_a_place_fails(self) -> None:
        for module in "_helpers", "_util/text":
            self.assertRegex("".join(self.problems(module, "")), "the top holds only the public API")

    def test_a_header_lists_each_file_and_has_no_code(self) -> None:
        def problems(header: str) -> str:
            return "".join(check_imports.header_problems({"quorate/_core/__init__.py": header, "quorate/_core/codec.py": ""}))

        self.assertEqual(problems('"""Values.\n\n    codec  converts JSON\n"""'), "")
        self.assertRegex(problems('"""Values."""'), "says what codec holds")
        self.assertRegex(problems('"""Values.\n\n    codec  converts JSON\n"""\nfrom .codec import dump'), "without code")


READS = {
    "frames": (
        "import sys\nsys._getframe()",
        "import sys\ngetattr(sys, '_current_frames')()",
        "from inspect import stack as callers\ncallers()",
        "import traceback\ntraceback.walk_stack(None)",
        "error.__traceback__.tb_frame",
        "getattr(generator, 'ag_frame', None)",
        "task.get_stack()",
    ),
    "bytecode": ("import dis\ndis.get_instructions(f)", "f.__code__", "importlib.import_module('dis')"),
    "closures": ("f.__closure__", "cell.cell_contents", "import inspect as i\ni.getclosurevars(f)", "f.__globals__"),
    "source text": ("import inspect\ninspect.getsource(f)", "import linecache\nlinecache.getline(p, 1)", "open(m.__file__)"),
    "hooks": ("import sys\nsys.settrace(f)", "loop.set_task_factory(f)", "from unittest import mock\nmock.patch('a.b')"),
}
PATCHES = (
    "import builtins\nbuiltins.print = f",
    "import threading\nthreading.Thread.start = f",
    "import time\nx, time.sleep = 1, f",
    "import time\ndel time.sleep",
    "import time\nvars(time)['sleep'] = f",
    "import time\ntime.__dict__.update(sleep=f)",
    "import sys\nsys.modules['a'] = m",
    "import sys\nsys.modules.get('mcp').ClientSession = c",
    "import sys\nsys.path.append(p)",
    "from .._core import codec\ncodec.MAX_VALUE_BYTES += 1",
    "def patch():\n    from mcp import ClientSession\n    ClientSession.send_request = f",
    "import threading\ndef patch():\n    kind: Any = threading.Thread\n    other = kind\n    other.start = f",
    "import threading\nsetattr(threading.Thread, 'start', f)",
    "import threading\ntype.__setattr__(threading.Thread, 'start', f)",
    "import threading\ncast(Any, threading.Thread).start = f",
    "module = importlib.import_module('httpx')\nmodule.Client = c",
    "type(client).send = f",
    "setattr(client.__class__, 'send', f)",
)
HARMLESS = """
import copy, inspect, os, threading
from .caller import current
from .patch import marks

_loops = {}

def run(self, function, tool):
    _loops[os.getpid()] = self.signature = inspect.signature(function)
    duplicate = copy.copy(tool)
    duplicate.name = inspect.isawaitable(function)
    thread = threading.Thread()
    thread.daemon = True
    current.get().noticed = True
    marks.add(tool)
    os.remove(path)
"""


class Introspection(unittest.TestCase):
    def problems(self, source: str, path: str = "quorate/_steps/store.py") -> str:
        return "\n".join(check_introspection.introspection_problems({path: source}))

    def test_reading_fails(self) -> None:
        for subject, sources in READS.items():
            for source in sources:
                with self.subTest(subject, source=source):
                    self.assertRegex(self.problems(source), r"^quorate/_steps/store.py:\d: uses ")

    def test_patching_fails(self) -> None:
        for source in PATCHES:
            with self.subTest(source):
                self.assertRegex(self.problems(source), r"^quorate/_steps/store.py:\d: changes ")

    def test_the_folder_may_do_both(self) -> None:
        for source in *READS["frames"], *PATCHES:
            self.assertEqual(self.problems(source, "quorate/_introspection/threads.py"), "")

    def test_own_state_and_public_functions_pass(self) -> None:
        self.assertEqual(self.problems(HARMLESS), "")
