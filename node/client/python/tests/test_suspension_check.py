"""t.check() tells a suspension from the failure of a tool call."""

import asyncio
import unittest

import quorate
from quorate import testing
from quorate._core.frames import enclosing
from quorate._errors import ToolWait


class SuspensionCheck(unittest.TestCase):
    def test_check_raises_only_in_the_step_whose_call_waits(self) -> None:
        app = quorate.App()
        seen: list[str] = []
        runs: list[str] = []

        @app.task("refund:order")
        async def handler(t: quorate.AsyncContext) -> list[str]:
            timed_out = asyncio.Event()

            async def refund() -> str:
                runs.append("refund")
                if runs.count("refund") > 1:
                    return "refunded"
                # The transport does this for a call that needs approval. The client's timeout then passes.
                t._attempt.open_steps()._store.interrupt(enclosing.get(), ToolWait("a tool call needs approval"))
                timed_out.set()
                t.check()
                seen.append("the refund has failed")
                return "failed"

            async def other() -> str:
                runs.append("other")
                await timed_out.wait()
                await asyncio.sleep(0)
                t.check()
                return "saved"

            return list(await asyncio.gather(t.step("other", other), t.step("refund", refund)))

        self.assertEqual(testing.run(app, handler).result(), ["saved", "refunded"])
        self.assertEqual((seen, runs), ([], ["other", "refund", "refund"]))
