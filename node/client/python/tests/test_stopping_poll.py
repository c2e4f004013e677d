"""A poll that fails while its worker stops. The test needs no cluster."""

import asyncio
import unittest
from unittest import mock

from quorate._transport.cluster import Cluster
from quorate._worker.worker import Worker, WorkerOptions


class StoppingPoll(unittest.IsolatedAsyncioTestCase):
    async def test_the_repeated_poll_does_not_wait(self):
        waits = []

        async def call(method, path, body=None, *, on_doubt=None, **_):
            if path == "/v1/leases":
                on_doubt()
                waits.append(body["wait_seconds"])
                worker.stop()
                on_doubt()
                waits.append(body["wait_seconds"])
            return {"tasks": []}

        options = WorkerOptions("a", generated_id=True, fleet=None, slots=1, drain=0, prepare=mock.AsyncMock())
        worker = Worker(mock.Mock(Cluster, call=call), {}, options, asyncio.get_running_loop())
        await worker._poll()
        self.assertEqual(waits, [2, 0])
