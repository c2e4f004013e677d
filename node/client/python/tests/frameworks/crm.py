"""An MCP server and a model behind a cluster's proxy. chaos/e2e/applications provides the cluster and an admin token."""

import json
import logging
import os
import subprocess
import tempfile
import threading
import time
import unittest
import uuid
from collections import Counter
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from unittest import mock

import quorate

TIMEOUT = 90
POLL_SECONDS = 0.05
LARGE = 500  # a refund of this amount needs approval
BROKEN = 13  # the tool fails for this amount
HEADERS = {"Accept": "application/json, text/event-stream"}
PACK = """
pack: refunds
version: 1.0.0
rules:
  - id: large-refund
    trigger: {verbs: ["crm*:refund"]}
    validations: [{field: input.amount, less_than: 100}]
    on_violation: require_approval
    message: a person approves large refunds
"""


def admin(*args: str, input: str = "") -> str:
    command = [os.environ["QUORATE_BINARY"], *args]
    env = {**os.environ, "QUORATE_TOKEN": os.environ["QUORATE_ADMIN_TOKEN"]}
    done = subprocess.run(command, input=input, env=env, text=True, capture_output=True)
    assert done.returncode == 0, f"{args}: {done.stderr}"
    return done.stdout


def require_approvals() -> None:
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "pack.yaml")
        path.write_text(PACK)
        admin("compliance", "put", str(path))
    admin("compliance", "bind", "default", "refunds@1.0.0")


def message(amount: int) -> dict[str, Any]:
    """Returns the options of a POST request that calls the tool without an MCP client."""
    body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "refund", "arguments": {"amount": amount}}}
    return {"url": "/mcp", "json": body, "headers": HEADERS}


def text(response: Any) -> str:
    return response.raise_for_status().json()["result"]["content"][0]["text"]


def refunded(amounts: list[int]) -> list[str]:
    return [f"refunded {amount}" for amount in amounts]


class Origin(BaseHTTPRequestHandler):
    case: "Case"

    def log_message(self, *_: object) -> None:
        """Keeps the tests' output short."""

    def do_GET(self) -> None:
        self.send_error(405)

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path != "/mcp":
            self.case.calls["proxied model"] += 1
            self._reply(200, {})
        elif "id" in request:
            self._reply(200, {"jsonrpc": "2.0", "id": request["id"], "result": self._result(request)})
        else:
            self._reply(202, None)

    def _result(self, request: dict[str, Any]) -> dict[str, Any]:
        if request["method"] == "initialize":
            server = {"name": "crm", "version": "1"}
            return {"protocolVersion": request["params"]["protocolVersion"], "capabilities": {"tools": {}}, "serverInfo": server}
        if request["method"] == "tools/list":
            return {"tools": [{"name": "refund", "inputSchema": {"type": "object"}}]}
        amount = request["params"]["arguments"]["amount"]
        self.case.refunds.append(amount)
        if amount == BROKEN:
            return {"content": [{"type": "text", "text": "the order is unknown"}], "isError": True}
        return {"content": [{"type": "text", "text": f"refunded {amount}"}]}

    def _reply(self, status: int, value: object) -> None:
        body = "" if value is None else json.dumps(value)
        head = f"HTTP/1.0 {status} OK\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
        self.wfile.write((head + body).encode())


class Case(unittest.TestCase):
    """Each test has its own credential, so that its budgets and pauses affect no other."""

    unwind_grace = 0.2  # seconds; most tests would only wait for the default

    @classmethod
    def setUpClass(cls) -> None:
        require_approvals()

    def setUp(self) -> None:
        logging.getLogger("quorate").setLevel(logging.ERROR)
        self.enterContext(mock.patch("quorate._steps.store.UNWIND_GRACE_SECONDS", self.unwind_grace))
        self.refunds: list[int] = []
        self.calls: Counter[str] = Counter()
        self.app = quorate.App()
        self.worker: threading.Thread | None = None
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), type("Origin", (Origin,), {"case": self})))
        threading.Thread(target=server.serve_forever, args=(POLL_SECONDS,)).start()
        self.addCleanup(server.shutdown)
        self.origin = f"http://127.0.0.1:{server.server_port}"
        self.crm = f"crm{uuid.uuid4().hex[:8]}"
        self.put_credential(self.crm, "--mcp", "--allow", "* /mcp")

    def put_credential(self, name: str, *options: str) -> None:
        settings = "--origin", self.origin, "--header", "Authorization: Bearer @-", "--while", "lease"
        admin("credential", "put", name, *settings, *options, input="the-secret-of-the-mock")

    def put_model(self) -> str:
        name = f"model-{self.crm}"
        self.put_credential(name, "--allow", "POST /chat")
        return name

    def declare(self, handler: Callable[..., Any]) -> quorate.Task[Any, Any]:
        return self.app.task(f"test:{uuid.uuid4().hex}", retries=0)(handler)

    def submit(self, task: quorate.Task[Any, Any], input: object = None) -> Any:
        if not self.worker:
            self.worker = threading.Thread(target=self.app.run, kwargs={"drain": 0, "slots": 4, "name": self.crm}, daemon=True)
            self.worker.start()
            self.addCleanup(self.worker.join, TIMEOUT)
            self.addCleanup(self.app.stop)
        return task.submit(input)

    def start(self, handler: Callable[..., Any]) -> Any:
        return self.submit(self.declare(handler))

    def until(self, handle: Any, condition: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
        deadline = time.monotonic() + TIMEOUT
        while not condition(status := handle.status()):
            self.assertLess(time.monotonic(), deadline, status)
            self.assertNotIn("completed_at", status)
            time.sleep(POLL_SECONDS)
        return status

    def await_release(self, handle: Any, cause: str) -> None:
        self.until(handle, lambda status: status["state"] == "submitted" and cause in status.get("error", ""))

    def approve(self, handle: Any, has_left_worker: bool = True) -> None:
        def waits(status: dict[str, Any]) -> object:
            return status.get("tool_requests") and (status["state"] == "submitted" or not has_left_worker)

        admin("task", "approve", self.until(handle, waits)["tool_requests"][0])

    def allow(self, calls: int) -> None:
        admin("budget", "set", self.crm, "--credential", self.crm, "--calls", str(calls))

    def expect_refunds(self, handle: Any, amounts: list[int]) -> None:
        self.assertEqual(handle.result(TIMEOUT), refunded(amounts))
        self.assertEqual(sorted(self.refunds), sorted(amounts))
