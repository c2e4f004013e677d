"""Tests of reservations across waits and replays."""

import contextlib
import runpy
import tempfile
from pathlib import Path
from unittest import mock

import test_steps
from test_runner import Case

import quorate
from quorate._tasks.attempt import block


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


class ClusterLockTest(test_steps.Case):
    async def increments(self, lock, **options):
        counts = [0]

        def increment(t, _):
            with lock(t):
                count = t.step("read", lambda: counts[-1], identity=None)
                t.sleep("work", 1.2)
                t.step("write", counts.append, count + 1, identity=None)

        child = self.task(increment, **options)
        await self.result(lambda t: t.map("all", child, range(3)))
        self.assertEqual(counts, [0, 1, 2, 3])

    async def test_reservation_with_more_waiters_than_the_limit(self):
        with (
            mock.patch.multiple("quorate._steps.locks", MAX_WAITERS=1),
            mock.patch("quorate._context.REQUEUE_SECONDS", 0.5),
        ):
            await self.increments(lambda t: t.reserve(t.capability))

    async def test_limit_on_unfinished_tasks(self):
        await self.increments(contextlib.nullcontext, limit=quorate.Limit(running=1, unfinished=True))

    async def test_replay_takes_the_lock_of_a_finished_block_again(self):
        counts = []

        def count(t):
            page = block(t._call("GET", f"/v1/reservations?task_id={t.id}"))
            counts.append(len(page["reservations"]))

        def handler(t):
            with t.reserve(t.id):
                t.step("read", int)
                count(t)
            count(t)
            if len(counts) == 2:
                raise ConnectionError

        await self.result(handler)
        self.assertEqual(counts, [1, 0, 1, 0])
