"""Tests of reservations across waits and replays, on the test runner."""

import runpy
import tempfile
from pathlib import Path

from test_runner import Case


class LockTest(Case):
    def test_mutex_example(self):
        example = runpy.run_path(str(Path(__file__).parents[4] / "docs/examples/python/mutex.py"))
        self.app = example["app"]
        path = Path(self.enterContext(tempfile.TemporaryDirectory()), "count")
        path.write_text("0")
        run = self.start(lambda t: t.map("all", example["increment"], [str(path)] * 4))
        self.assertEqual(sorted(run.result()), [1, 2, 3, 4])

    def test_replay_passes_finished_blocks_and_retry_keeps_the_lock(self):
        counts = {"a": 0, "b": 0}

        def write(order, name, count):
            if self.calls[self.echo(order)] == 1:
                raise ConnectionError
            counts[name] = count

        async def visit(t, order):
            for name in order:
                async with t.reserve(name):
                    count = await t.step("read", counts.get, name, identity=None)
                    await t.sleep("work", "1h")
                    if self.calls[self.echo(order + name)] == 1:
                        raise ConnectionError
                    await t.step("write", write, order, name, count + 1, identity=None, retry_delay=0)

        child = self.task(visit)
        self.start(lambda t: t.map("all", child, ["aba", "bab"])).result()
        self.assertEqual(counts, {"a": 3, "b": 3})

    def test_child_needs_the_lock_of_its_parent(self):
        def locked(t):
            with t.reserve("x"):
                return 1

        child = self.task(locked)

        def inside(t):
            with t.reserve("x"):
                return t.call("child", child)

        def after_error(t):
            try:
                with t.reserve("x"):
                    raise KeyError(t.step("read", int))
            except KeyError:
                return t.call("child", child)

        self.assertEqual(self.start(inside).waiting_for, ["child"])
        self.assertEqual(self.start(after_error).result(), 1)
