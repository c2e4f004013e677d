"""Durable graphs in worker processes. QUORATE_RELEASED_SDKS lists the directories of released SDKs, like PATH."""

import os
import subprocess
import time
import uuid
from pathlib import Path

import checkout

import quorate


class Workers(checkout.Case):
    def setUp(self):
        self.target = uuid.uuid4().hex

    def start(self, sdk=None, stalls="no"):
        env = os.environ | {"PYTHONPATH": sdk} if sdk else None
        return self.start_worker("graph_worker.py", self.target, stalls, env=env, stdout=subprocess.PIPE, text=True)

    def kill(self, worker):
        """Returns the work that it has done."""
        worker.kill()
        return sorted(worker.communicate(timeout=checkout.TIMEOUT)[0].split())

    def until(self, handle, condition):
        deadline = time.monotonic() + checkout.TIMEOUT
        while not any(map(condition, handle.steps())):
            self.assertNotIn("completed_at", status := handle.status())
            self.assertLess(time.monotonic(), deadline, status)
            time.sleep(checkout.POLL_SECONDS)

    def test_the_tool_state_survives_a_kill_in_a_node_and_a_wait(self):
        worker = self.start(stalls="yes")
        handle = quorate.App().remote(f"cart:{self.target}").submit(lease="10s")
        self.until(handle, lambda step: step.name.rpartition("/")[2].startswith("wish-jam@"))
        self.assertEqual(set(self.kill(worker)) - {"stalled"}, {"tea", "jam"})

        worker = self.start()
        question = self.question(handle)
        self.assertEqual(self.kill(worker), ["milk", "stock"])

        worker = self.start()
        handle.answer(question.name, "yes")
        self.assertEqual((handle.result(checkout.TIMEOUT), self.kill(worker)), (["tea", "jam", "milk"], []))

    def test_a_graph_that_a_released_sdk_has_started_resumes(self):
        sdks = [
            sdk for sdk in os.environ["QUORATE_RELEASED_SDKS"].split(os.pathsep) if Path(sdk, "quorate/langgraph.py").exists()
        ]
        self.assertTrue(sdks, "no released SDK has the adapter")
        for sdk in sdks:
            worker = self.start(sdk)
            handle = quorate.App().remote(f"order:{self.target}").submit()
            question = self.question(handle)
            self.assertEqual(self.kill(worker), ["tea"])

            worker = self.start()
            handle.answer(question.name, "yes")
            self.until(handle, lambda step: step.name.endswith("/ok-jam"))
            handle.answer(self.question(handle).name, "no")
            self.assertEqual((handle.result(checkout.TIMEOUT), self.kill(worker)), (["tea yes", "jam no"], ["jam"]), sdk)

    def test_a_released_sdk_repeats_no_operation_of_a_tool(self):
        paths = os.environ["QUORATE_RELEASED_SDKS"].split(os.pathsep)
        sdks = [sdk for sdk in paths if Path(sdk, "quorate/langgraph.py").exists()]
        self.assertTrue(sdks, "no released SDK has the adapter")
        for sdk in sdks:
            worker = self.start()
            handle = quorate.App().remote(f"order:{self.target}").submit()
            question = self.question(handle)
            self.assertEqual(self.kill(worker), ["tea"])

            worker = self.start(sdk)
            handle.answer(question.name, "yes")
            question = self.question(handle)
            self.assertEqual((question.name.rpartition("/")[2], self.kill(worker)), ("ok-jam", ["jam"]), sdk)

            worker = self.start()
            handle.answer(question.name, "no")
            self.assertEqual((handle.result(checkout.TIMEOUT), self.kill(worker)), (["tea yes", "jam no"], []), sdk)
