"""The cluster estimates a step's start from the arrival of its save. A late save must not cost the task its attempts."""

import threading
from typing import Any
from unittest import mock

import harness
from test_steps import TIMEOUT

from quorate import Context
from quorate._transport.cluster import Cluster, Node


class OnCluster(harness.OnCluster):
    def test_a_race_is_not_work_after_the_failure_of_its_winner(self) -> None:
        send = Cluster.send
        polling = threading.Event()

        async def send_late(cluster: Cluster, node: Node, method: str, path: str, body: Any, wait: float = 0) -> Any:
            if method == "GET" and "/steps?wait=" in path:
                polling.set()
            if method == "POST" and path.endswith("/steps"):
                for step in body["steps"]:
                    step.pop("took_seconds", None)  # the same estimate as after a delay of that length
            return await send(cluster, node, method, path, body, wait)

        def handler(t: Context) -> list[Any]:
            def work() -> None:
                if t.attempt == 1:
                    polling.wait(TIMEOUT)  # the other branch now waits for its signal
                    raise KeyError("fails")

            winner, _ = t.first("race", work=lambda: t.step("work", work, retry_delay=0), never=lambda: t.signal("never"))
            return [winner, t.attempt]

        with mock.patch.object(Cluster, "send", send_late):
            self.start(self.task("flow", handler))
            self.assertEqual(self.outcome(), ["work", 2], self.flow.status())
