"""Runs the Python program of the guide's page on MCP clients as it is written."""

import re
from pathlib import Path
from typing import Any

import crm
from crm import BROKEN, LARGE, TIMEOUT, admin

import quorate

PAGE = Path(__file__).parents[5] / "docs/govern/mcp-clients.md"


class Guide(crm.Case):
    def setUp(self) -> None:
        super().setUp()
        self.crm = "crm"
        self.put_credential(self.crm, "--mcp", "--allow", "* /mcp")
        (program,) = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
        names: dict[str, Any] = {"app": self.app, "quorate": quorate}
        exec(program, names)
        self.refund = names["refund"]

    def test_a_refund_waits_for_its_approval(self) -> None:
        handle = self.submit(self.refund, LARGE)
        self.approve(handle)
        self.assertEqual((handle.result(TIMEOUT)[0]["text"], self.refunds), (f"refunded {LARGE}", [LARGE]))

    def test_a_tools_error_fails_the_task(self) -> None:
        with self.assertRaisesRegex(quorate.TaskFailedError, "the order is unknown"):
            self.submit(self.refund, BROKEN).result(TIMEOUT)

    def test_a_rejection_fails_the_task(self) -> None:
        handle = self.submit(self.refund, LARGE)
        status = self.until(handle, lambda status: status.get("tool_requests") and status["state"] == "submitted")
        admin("task", "reject", status["tool_requests"][0], "--reason", "too much")
        with self.assertRaisesRegex(quorate.TaskFailedError, "refund failed"):
            handle.result(TIMEOUT)
        self.assertEqual(self.refunds, [])
