"""The release for a tool call that a limit has refused."""

import time
import unittest
from unittest import mock

import quorate
from quorate._proxy.tool_waits import wait_in_headers
from quorate._tasks.attempt import Attempt
from quorate._worker.handler import Settlement, failure


def settle(ledger_format: int, ending: quorate.ReleaseError | None) -> Settlement:
    lease = {"task_id": "t", "epoch": 1, "lease_seconds": 3600, "ledger_format": ledger_format}
    attempt = Attempt(mock.Mock(time=time.time), "a", lease, lambda: None)
    attempt.ending = ending
    return failure(attempt, quorate.Cancelled())


class LimitReleaseTest(unittest.TestCase):
    def test_only_a_refusal_under_format_9_is_limited(self) -> None:
        refusal = wait_in_headers({"quorate-wait": "limit", "retry-after-ms": "3600000"})
        plain = settle(9, quorate.ReleaseError(str(refusal), after=3600))
        self.assertEqual((plain["verdict"], plain["retry_after_seconds"]), ("release", 3600))
        self.assertNotIn("limited", plain)
        self.assertEqual(settle(8, refusal), plain)
        self.assertEqual(settle(9, refusal), {**plain, "limited": True})
