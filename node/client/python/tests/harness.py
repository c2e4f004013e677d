"""Runs the same scenario in the test runner and on a cluster, so that the two cannot drift apart."""

import logging
import threading
import time
import unittest
import uuid
from collections.abc import Callable
from typing import Any

from test_steps import TIMEOUT

import quorate
from quorate import testing

POLL_SECONDS = 0.05


class Case(unittest.TestCase):
    def setUp(self) -> None:
        logging.getLogger("quorate").setLevel(logging.ERROR)
        self.target = uuid.uuid4().hex
        self.events: list[Any] = []
        self.new_app()

    def new_app(self) -> None:
        self.app = quorate.App(strict=True)

    def task(self, action: str, function: Callable[..., Any], **options: Any) -> quorate.Task[Any, Any]:
        return self.app.task(f"{action}:{self.target}", **{"retry_delay": 0.01, **options})(function)

    def note(self, event: Any) -> Any:
        self.events.append(event)
        return event


class InMemory(Case):
    def start(self, task: quorate.Task[Any, Any]) -> None:
        self.flow = testing.Run(self.app, task)

    def outcome(self) -> Any:
        """Returns the task's result, "step_differs", or else its final state."""
        self.flow.resume(self.app)
        if "step_differs" in self.flow.error:
            return "step_differs"
        return self.flow.result() if self.flow.state == "completed" else self.flow.state

    def waits_for(self, step: str) -> None:
        self.assertEqual(self.flow.resume(self.app, within=0).waiting_for, [step], self.flow.error)

    def deploy(self) -> None:
        self.flow.resume(self.app, within=0)


class OnCluster(Case):
    def start(self, task: quorate.Task[Any, Any]) -> None:
        self.deploy()
        self.flow = task.submit()

    def until(self, condition: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
        deadline = time.monotonic() + TIMEOUT
        while not condition(status := self.flow.status()):
            self.assertLess(time.monotonic(), deadline, status)
            self.assertNotIn("completed_at", status)
            time.sleep(POLL_SECONDS)
        return status

    def outcome(self) -> Any:
        status = self.until(lambda status: status.get("completed_at") or "step_differs" in status.get("error", ""))
        if not status.get("completed_at"):
            return "step_differs"
        return status.get("result") if status["state"] == "completed" else status["state"]

    def waits_for(self, step: str) -> None:
        self.until(lambda status: status.get("suspended") and (step, "open") in [(s.name, s.state) for s in self.flow.steps()])

    def deploy(self) -> None:
        """Replaces the worker with one of the current app."""
        if hasattr(self, "worker"):
            self.doCleanups()
            self.worker.join(TIMEOUT)
        self.worker = threading.Thread(target=self.app.run, kwargs={"drain": 0, "version": uuid.uuid4().hex}, daemon=True)
        self.worker.start()
        self.addCleanup(self.app.stop)
