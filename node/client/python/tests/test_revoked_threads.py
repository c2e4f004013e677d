"""A cancelled attempt delays its report while its threads can still call the proxy."""

import asyncio
import threading
from unittest import mock

import harness
from test_steps import TIMEOUT

from quorate._worker.worker import Worker


class OnCluster(harness.OnCluster):
    def test_a_hung_thread_does_not_delay_the_report_forever(self):
        started, reported, ended = threading.Event(), threading.Event(), threading.Event()
        report = Worker._report

        async def note_report(*args):
            await report(*args)
            reported.set()

        def hang():
            started.set()
            ended.wait()

        async def handler(t):
            t.proxy("models")
            await asyncio.to_thread(hang)

        self.enterContext(mock.patch("quorate._worker.worker.REVOKED_SECONDS", 0.1))
        self.enterContext(mock.patch.object(Worker, "_report", note_report))
        self.start(self.task("flow", handler, lease=10))
        self.addCleanup(ended.set)
        self.assertTrue(started.wait(TIMEOUT))
        self.flow.cancel()
        self.assertTrue(reported.wait(TIMEOUT))
