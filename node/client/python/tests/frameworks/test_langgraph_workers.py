"""Durable graphs in worker processes. QUORATE_RELEASED_SDKS lists the directories of released SDKs, like PATH."""

import json
import os
import subprocess
import time
import urllib.request
import uuid
from pathlib import Path
from typing import Any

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

    def read_by_ticket(self, handle: quorate.Handle[Any]) -> dict[str, Any]:
        """Returns the values of a finished task's steps."""
        url = handle.ticket().url
        context = handle._link.cluster.trust.for_clients()  # QUORATE_TLS_CA may be a fingerprint, which urllib cannot use
        with urllib.request.urlopen(url, timeout=checkout.TIMEOUT, context=context) as response:
            events = [json.loads(line[6:]) for line in response if line.startswith(b"data: ")]
        return {event["name"]: event.get("value") for event in events if "name" in event}

    def test_a_large_tool_result_outlasts_an_upgrade_and_no_ticket_reads_it(self) -> None:
        paths = os.environ["QUORATE_RELEASED_SDKS"].split(os.pathsep)
        sdks = [sdk for sdk in paths if Path(sdk, "quorate/_adapters/langgraph/tools.py").exists()]
        for first, second in (None, None), *((sdk, None) for sdk in sdks), *((None, sdk) for sdk in sdks):
            with self.subTest(first=first, second=second):
                worker = self.start(first)
                handle = quorate.App().remote(f"lookup:{self.target}").submit()
                question = self.question(handle)
                self.assertEqual(self.kill(worker), ["read"])

                worker = self.start(second)
                handle.answer(question.name, "yes")
                handle.result(checkout.TIMEOUT)
                self.assertEqual(self.kill(worker), ["intact"])
                shown = [len(json.dumps(value)) for name, value in self.read_by_ticket(handle).items() if "/tool/" in name]
                self.assertEqual(shown, [2] * 4, "three calls and one part must be empty")

    def test_a_ticket_reads_a_large_result_of_a_graph(self) -> None:
        self.start()
        handle = quorate.App().remote(f"report:{self.target}").submit()
        handle.result(checkout.TIMEOUT)
        saved = {step.name: step.value for step in handle.steps()}
        self.assertEqual(len(saved), 3, "the call, its start and one part")
        self.assertTrue(self.read_by_ticket(handle) == saved)
