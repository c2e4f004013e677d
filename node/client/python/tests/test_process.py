"""What the SDK changes in its process, and what it needs from the event loop. The tests need no cluster."""

import asyncio
import json
import os
import subprocess
import sys
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

import test_runner

import quorate

PROBE = Path(__file__).with_name("process_probe.py")


class Import(unittest.TestCase):
    def test_only_a_running_handler_changes_the_process(self) -> None:
        environment = os.environ | {"PYTHONPATH": str(Path(quorate.__file__).parents[1])}
        output = subprocess.run([sys.executable, PROBE], env=environment, check=True, stdout=subprocess.PIPE).stdout
        changes = json.loads(output)
        self.assertEqual(changes["import"], [])
        self.assertEqual(changes["declaration"], [])
        self.assertLessEqual({"threading.Thread.start", "threads"}, set(changes["handler"]))


class ForeignLoop(asyncio.SelectorEventLoop):
    """Like uvloop, it shows its queues to no code outside the loop."""

    def __getattribute__(self, name: str) -> Any:
        if name in ("_scheduled", "_ready") and not sys._getframe(1).f_globals["__name__"].startswith("asyncio."):
            raise AttributeError(name)
        return super().__getattribute__(name)


class Loops(test_runner.Case):
    async def handler(self, t: quorate.AsyncContext) -> str:
        await t.sleep("pause", "1h")
        return "done"

    def test_a_foreign_loop_causes_one_warning(self) -> None:
        loop = ForeignLoop()
        self.addCleanup(loop.close)
        self.enterContext(mock.patch("quorate.testing._handler_loop", lambda _: loop))
        with self.assertLogs("quorate", "WARNING") as logs:
            results = loop.run_until_complete(asyncio.to_thread(lambda: [self.start(self.handler).result() for _ in "ab"]))
        self.assertEqual(results, ["done", "done"])
        self.assertEqual(len(logs.output), 1, logs.output)
        self.assertRegex(logs.output[0], r"ForeignLoop lacks _scheduled and _ready.*timeout= or t\.first")

    def test_the_standard_loop_causes_none(self) -> None:
        with self.assertNoLogs("quorate", "WARNING"):
            self.assertEqual(self.start(self.handler).result(), "done")
