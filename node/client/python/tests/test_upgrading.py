"""Retries in a cluster whose nodes run different releases. They need no cluster."""

import unittest
from typing import Any

from quorate import QuorateError
from quorate._core.config import Settings
from quorate._transport.cluster import Cluster, Node
from quorate._transport.tls import Trust

UPGRADING = {"code": "upgrade_not_finished", "status": 503, "retry": "later"}
NO_LEADER = {"code": "no_leader", "status": 503, "retry": "later"}
NO_PATH = {"code": "no_such_resource", "status": 404}
NO_METHOD = {"code": "method_not_allowed", "status": 405}
NO_TASK = {"code": "task_not_found", "status": 404}


async def outcome(*problems: dict[str, Any]) -> str:
    """Returns the result of a request that fails with the problems in order, and then succeeds."""
    settings = Settings(["http://a.invalid", "http://b.invalid"], "", "", "", "", ca_from_login=False, default_address=False)
    cluster = Cluster(settings, Trust(settings), 60, discover=False)
    remaining = list(problems)

    async def request(_: Node) -> str:
        if remaining:
            raise QuorateError(remaining.pop(0))
        return "done"

    try:
        return await cluster.retry(request)
    except QuorateError as error:
        return error.code


class Upgrading(unittest.IsolatedAsyncioTestCase):
    async def test_an_older_node_does_not_end_the_retries(self) -> None:
        self.assertEqual(await outcome(UPGRADING, NO_PATH, NO_METHOD), "done")

    async def test_other_errors_stay_final(self) -> None:
        self.assertEqual(await outcome(NO_LEADER, NO_PATH), "no_such_resource")
        self.assertEqual(await outcome(UPGRADING, NO_TASK), "task_not_found")
