"""A node tells a worker's reconnection from its restart by a header of the session."""

import asyncio
import unittest
from contextlib import suppress
from types import SimpleNamespace

from quorate._worker.session import Session


class Enough(Exception):
    pass


def processes():
    named = []

    def request(method, path, headers, body, names_port):
        named.append(headers["X-Quorate-Process"])
        raise Enough if len(named) == 2 else ConnectionResetError

    node = SimpleNamespace(request=request)
    cluster = SimpleNamespace(current=node, after=lambda _: node, headers={})
    with suppress(Enough):
        asyncio.run(Session(cluster, "a", generated_id=False).keep())
    return named


class ProcessTest(unittest.TestCase):
    def test_sessions_of_one_worker_name_the_same_process(self):
        first, reconnected = processes()
        restarted, _ = processes()
        self.assertEqual(reconnected, first)
        self.assertNotEqual(restarted, first)
