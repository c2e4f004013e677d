"""The idempotency key of a manual retry. The test needs no cluster."""

import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock

import quorate


class RetryKey(unittest.TestCase):
    def test_only_a_repetition_has_the_same_key(self) -> None:
        self.enterContext(mock.patch.dict("os.environ", QUORATE_TLS_CA="", QUORATE_TOKEN=""))  # of the suite's cluster
        keys: list[str] = []

        class LosesFirstResponse(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["Content-Length"]))
                keys.append(self.headers.get("Idempotency-Key", ""))
                if len(keys) > 1:
                    self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}")

        with ThreadingHTTPServer(("127.0.0.1", 0), LosesFirstResponse) as server:
            threading.Thread(target=server.serve_forever, args=(0.01,)).start()
            try:
                handle = quorate.App(f"http://127.0.0.1:{server.server_port}").handle("t" + "0" * 26)
                handle.retry("draft")
                handle.retry("draft")
            finally:
                server.shutdown()
        lost, repeated, new = keys
        self.assertEqual(repeated, lost)
        self.assertNotEqual(new, lost)
