"""Servers on loopback ports for real_clients. Each lasts until the end of its test."""

import json
import os
import select
import shutil
import signal
import socket
import socketserver
import struct
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any
from unittest import TestCase

HOST = "127.0.0.1"
PASSWORD = "secret"
CUT = "cut here"
PROGRAMS = Path(sys.executable).parent


def closed_port(test: TestCase) -> int:
    reserved = test.enterContext(socket.socket())
    reserved.bind((HOST, 0))
    return reserved.getsockname()[1]


def _free_port() -> int:
    with socket.create_server((HOST, 0)) as listener:
        return listener.getsockname()[1]


def serve(test: TestCase, handle: Callable[..., object]) -> int:
    server = test.enterContext(socketserver.ThreadingTCPServer((HOST, 0), handle))
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    test.addCleanup(server.shutdown)
    return server.server_address[1]


def relay(test: TestCase, port: int) -> int:
    """Forwards each connection until its client sends CUT."""

    def forward(client: socket.socket, *_: Any) -> None:
        with socket.create_connection((HOST, port)) as server, suppress(ConnectionError):
            while True:
                for source in select.select([client, server], [], [])[0]:
                    data = source.recv(1 << 16)
                    if not data or CUT.encode() in data:
                        return
                    (server if source is client else client).sendall(data)

    return serve(test, forward)


def _start(test: TestCase, argv: list[Any], ready: str, **options: Any) -> None:
    process = test.enterContext(subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **options))
    test.addCleanup(process.send_signal, signal.SIGINT)
    test.assertTrue(any(ready in line for line in process.stdout), f"{argv} has not started")


def postgres(test: TestCase) -> int:
    home = Path(test.enterContext(tempfile.TemporaryDirectory()))
    options: dict[str, Any] = {"cwd": home, "env": {"LC_ALL": "C"}}
    if os.getuid() == 0:  # PostgreSQL runs only as an unprivileged user
        options["user"] = "nobody"
        shutil.chown(home, "nobody")
    (home / "password").write_text(PASSWORD)
    subprocess.check_output(
        [PROGRAMS / "initdb", "-N", "-E", "UTF8", "-U", "shop", "-A", "password", "--pwfile=password", "data"], **options
    )
    port = _free_port()
    _start(test, [PROGRAMS / "postgres", "-F", "-D", "data", "-h", HOST, "-p", str(port), "-k", ""], "ready to accept", **options)
    return relay(test, port)


def redis(test: TestCase) -> int:
    port = _free_port()
    flags = ["--bind", HOST, "--port", str(port), "--save", "", "--requirepass", PASSWORD]
    _start(test, [PROGRAMS / "redis-server", *flags], "Ready to accept")
    return relay(test, port)


def mysql(client: socket.socket, *_: Any) -> None:
    """Rejects the user "stranger", and responds to the query "fail N" with that error code."""

    def send(number: int, payload: bytes) -> None:
        client.sendall(len(payload).to_bytes(3, "little") + bytes([number]) + payload)

    capabilities = struct.pack("<HBHHB", 0xA20F, 45, 2, 0x000F, 21)
    send(0, b"\x0a8.0.40\0\1\0\0\0saltsalt\0" + capabilities + bytes(10) + b"saltsaltsalt\0mysql_native_password\0")
    while header := client.recv(4, socket.MSG_WAITALL):
        request = client.recv(int.from_bytes(header[:3], "little"), socket.MSG_WAITALL)
        if request == b"\1" or CUT.encode() in request:
            return
        code = 1045 if b"stranger" in request else int(request.partition(b"fail ")[2] or 0)
        send(header[3] + 1, b"\xff" + struct.pack("<H", code) + b"#HY000connection refused" if code else b"\0\0\0\2\0\0\0")


def http(test: TestCase, status: int, body: object = "", end: str = "", requests: list[str] | None = None) -> str:
    """Returns the URL. Text is an event stream, which may end with "cut" or "stall". Status 0 sends no response."""
    data = (body if isinstance(body, str) else json.dumps(body)).encode()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if requests is not None:
                requests.append(self.path)
            if status:
                self.send_response_only(status)
                self.send_header("Content-Type", "text/event-stream" if isinstance(body, str) else "application/json")
                self.send_header("Content-Length", str(len(data) + bool(end)))
                self.end_headers()
                self.wfile.write(data)
            if end == "stall":
                self.rfile.read(1)  # until the client gives up

        do_GET = do_POST

    return f"http://{HOST}:{serve(test, Handler)}"
