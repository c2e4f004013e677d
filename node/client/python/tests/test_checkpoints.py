"""The shared checkpoint and those of steps. They need no cluster."""

import test_runner

from quorate._steps import checkpoints as _checkpoints


class Checkpoints(test_runner.Case):
    def test_each_step_and_map_item_resumes_from_its_own(self):
        copied = []

        async def handler(t):
            async def copy(table):
                for page in range(t.step_checkpoint or 0, 2):
                    copied.append(f"{table}{page}")
                    await t.save_step_checkpoint(page + 1)
                    await t.sleep(f"pause{page}", "1h")

            await t.step("begin", t.save, 9)
            await t.step("first", copy, "a")
            await t.map("rest", copy, "bc")
            return t.checkpoint

        self.assertEqual(self.start(handler).result(), 9)
        self.assertCountEqual(copied, ["a0", "a1", "b0", "b1", "c0", "c1"])

    def test_a_completed_step_leaves_no_state(self):
        def handler(t):
            for name in "ab":
                t.step(name, t.save_step_checkpoint, 1)
            return list(t._states)

        self.assertEqual(self.start(handler).result(), ["b"])

    def test_sharing_warns_once(self):
        def handler(t):
            for name in "abc":
                t.step(name, lambda: t.save((t.checkpoint or 0) + 1))
            return t.checkpoint

        _checkpoints._uses.clear()
        with self.assertLogs("quorate", "WARNING") as logs:
            self.assertEqual(self.start(handler).result(), 3)
        self.assertEqual(sum("t.step_checkpoint" in line for line in logs.output), 1)
