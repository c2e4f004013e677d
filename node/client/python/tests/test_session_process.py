"""A node tells a worker's reconnection from its restart by a header of the session. The test needs no cluster."""

import threading
import unittest
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock

import quorate


def processes(**options):
    """Runs a worker, and returns the header of its first two sessions."""
    named = []
    reconnected = threading.Event()

    class EndsEverySession(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            if self.path.endswith("/session"):
                named.append(self.headers.get("X-Quorate-Process"))
                if len(named) == 2:
                    app.stop()
                    reconnected.set()
            elif self.path == "/v1/leases":
                reconnected.wait()
            with suppress(ConnectionError):  # the worker has stopped
                self.wfile.write(b'HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{"agent_id":"a","tasks":[]}')

    with ThreadingHTTPServer(("127.0.0.1", 0), EndsEverySession) as server:
        app = quorate.App(f"http://127.0.0.1:{server.server_port}", discover=False, **options)
        app.task("do:job")(lambda t: None)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            app.run(agent_id="a")
        finally:
            server.shutdown()
    return named[:2]


class ProcessTest(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch.dict("os.environ", QUORATE_TLS_CA="", QUORATE_TOKEN=""))  # of the suite's cluster

    def test_a_worker_names_no_process_by_default(self):
        self.assertEqual(processes(), [None, None])

    def test_sessions_of_one_worker_name_the_same_process(self):
        first, reconnected = processes(identify_process=True)
        restarted, _ = processes(identify_process=True)
        self.assertEqual(reconnected, first)
        self.assertNotEqual(restarted, first)
