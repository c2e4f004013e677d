"""Classifies the errors of each installed HTTP and model client against a mock server. They need no cluster."""

import asyncio
import concurrent.futures
import contextlib
import errno
import importlib
import importlib.util
import json
import socket
import ssl
import struct
import threading
import unittest
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.request import ProxyHandler, build_opener

from test_steps import TIMEOUT

import quorate
from quorate._transport.outages import Outage, is_paid_timeout, outage_of

TABLE = Path(__file__).resolve().parents[3] / "internal/outage/testdata/outages.json"
ROWS = {row["name"]: row for row in json.loads(TABLE.read_text())}
MESSAGES = [{"role": "user", "content": "hello"}]
MODEL_CLIENTS = ("openai", "anthropic")


class Mock(BaseHTTPRequestHandler):
    """The first segment of the path names a row."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        row = ROWS[self.path.split("/")[1]]
        if "status" in row:
            self.respond(row["status"], row["headers"], row["body"].encode(), len(row["body"].encode()))
        elif row["fault"] == "truncated_body":
            self.respond(200, {}, b"{", 10)
        elif row["fault"] == "response_timeout":
            self.rfile.read(1)  # until the client gives up
        elif row["fault"] == "reset":
            self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self.connection.close()

    def respond(self, status: int, headers: dict[str, str], body: bytes, length: int) -> None:
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(length)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        pass


def post_urllib(_: Any, url: str, timeout: float) -> None:
    with build_opener(ProxyHandler({})).open(url, b"{}", timeout) as response:
        response.read()


def post_requests(module: Any, url: str, timeout: float) -> None:
    module.post(url, json={}, timeout=timeout).raise_for_status()


def post_aiohttp(module: Any, url: str, timeout: float) -> None:
    async def post() -> None:
        async with module.ClientSession(timeout=module.ClientTimeout(timeout)) as session, session.post(url, json={}) as response:
            await response.read()
            response.raise_for_status()

    asyncio.run(post())


def post_openai(module: Any, url: str, timeout: float) -> None:
    with module.OpenAI(base_url=url, api_key="none", timeout=timeout, max_retries=0) as client:
        client.chat.completions.create(model="mock", messages=MESSAGES)


def post_anthropic(module: Any, url: str, timeout: float) -> None:
    async def post() -> None:
        async with module.AsyncAnthropic(base_url=url, api_key="none", timeout=timeout, max_retries=0) as client:
            await client.messages.create(model="mock", max_tokens=1, messages=MESSAGES)

    asyncio.run(post())


CLIENTS = {
    "urllib": post_urllib,
    "requests": post_requests,
    "httpx": post_requests,
    "aiohttp": post_aiohttp,
    "openai": post_openai,
    "anthropic": post_anthropic,
}


def error_of(work: Callable[..., object], *args: Any) -> Exception:
    try:
        work(*args)
    except Exception as error:
        return error
    raise AssertionError(f"{work} has not failed for {args}")


def caused(error: BaseException, cause: BaseException) -> BaseException:
    error.__cause__ = cause
    return error


class Classification(unittest.TestCase):
    def test_the_shared_table(self) -> None:
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Mock))
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.shutdown)
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        for client in filter(importlib.util.find_spec, CLIENTS):
            for name, row in ROWS.items():
                if client == "aiohttp" and row.get("status") == 429 and row["body"] and not row["outage"]:
                    continue  # its error lacks the body
                with self.subTest(client=client, row=name):
                    port = closed.getsockname()[1] if row.get("fault") == "refused" else server.server_port
                    self.check(client, row, f"http://127.0.0.1:{port}/{name}")

    def check(self, client: str, row: dict[str, Any], url: str) -> None:
        times_out = row.get("fault") == "response_timeout"
        error = error_of(CLIENTS[client], importlib.import_module(client), url, 0.5 if times_out else TIMEOUT)
        is_paid = times_out and client in MODEL_CLIENTS
        expected = Outage(row["reset_seconds"]) if row["outage"] and not is_paid else None
        for seen in error, caused(RuntimeError("wrapped"), error):
            self.assertEqual((outage_of(seen), is_paid_timeout(seen, through_proxy=False)), (expected, is_paid), repr(error))
            self.assertEqual(outage_of(seen, through_proxy=True), None if times_out else expected, repr(error))
        if isinstance(error, URLError) and "status" in row:
            with contextlib.closing(error):
                self.assertEqual(error.read().decode(), row["body"])

    def test_other_errors(self) -> None:
        down = ConnectionRefusedError()
        model_timeout = type("APITimeoutError", (Exception,), {})
        connect_timeout = type("ConnectTimeout", (Exception,), {})
        cases = {
            "no address": (URLError(socket.gaierror()), socket.gaierror(), True),
            "no route": (OSError(errno.EHOSTUNREACH, "no route"), None, True),
            "a model's connect timeout": (model_timeout(), connect_timeout(), True),
            "not done in an outage": (quorate.NotDoneError(), down, True),
            "a group of outages": (ExceptionGroup("all", [down, BrokenPipeError()]), None, True),
            "a group with a bug": (ExceptionGroup("some", [down, KeyError()]), None, False),
            "a missing file": (FileNotFoundError(errno.ENOENT, "missing"), None, False),
            "an untrusted certificate": (ConnectionError(), ssl.SSLCertVerificationError(), False),
            "not done": (quorate.NotDoneError(), None, False),
            "not done, no retry": (quorate.NotDoneError(retry=False), down, False),
            "permanent": (quorate.PermanentError(), down, False),
            "released": (quorate.ReleaseError(), down, False),
            "a wait for a task": (quorate.WaitTimeoutError(), None, False),
            "asyncio's timeout": (error_of(asyncio.run, asyncio.wait_for(asyncio.Event().wait(), 0.01)), None, False),
            "a future's timeout": (error_of(concurrent.futures.Future().result, 0), None, False),
        }
        for name, (error, cause, is_outage) in cases.items():
            with self.subTest(name):
                self.assertEqual(outage_of(caused(error, cause) if cause else error), Outage() if is_outage else None)
