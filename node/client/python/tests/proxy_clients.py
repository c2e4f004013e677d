"""The HTTP clients of app.proxy outside a handler, with mock nodes. It needs httpx."""

import socket
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx

import quorate
from quorate import testing


def echoes(request):
    request.wfile.write(f"HTTP/1.0 200 OK\r\n\r\n{request.path} {request.headers.get_all('Authorization')}".encode())


def drains(request):
    request.wfile.write(b"HTTP/1.0 503 Unavailable\r\nX-Quorate-Not-Sent: draining\r\n\r\n")


class Clients(unittest.TestCase):
    def node(self, respond):
        if respond is None:
            closed = self.enterContext(socket.socket())
            closed.bind(("127.0.0.1", 0))
            return closed.getsockname()[1]
        server = self.enterContext(
            ThreadingHTTPServer(("127.0.0.1", 0), type("Node", (BaseHTTPRequestHandler,), {"do_GET": respond}))
        )
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        self.addCleanup(server.shutdown)
        return server.server_port

    def proxy(self, *nodes):
        self.app = quorate.App([f"http://127.0.0.1:{self.node(respond)}" for respond in nodes], token="own")
        return self.app.proxy("crm")

    def test_a_request_passes_over_the_nodes_that_have_not_sent_it(self):
        proxy = self.proxy(None, drains, echoes)
        response = proxy.http_client().get("/a?b", headers={"Authorization": f"Bearer {proxy.token}"})
        self.assertEqual(response.text, "/v1/proxy/crm/a?b ['Bearer own']")

    def test_failures_are_those_of_httpx_and_a_sent_request_is_not_repeated(self):
        for nodes, timeout, expected in [
            ((None, None), None, httpx.ConnectError),
            ((lambda request: None, echoes), None, httpx.ReadError),
            ((lambda request: request.rfile.read(1), echoes), 0.1, httpx.ReadTimeout),
        ]:
            with self.subTest(expected), self.assertRaises(expected):
                self.proxy(*nodes).http_client(timeout=timeout).get("/")

    def test_bad_input_is_refused(self):
        proxy = self.proxy(echoes)
        for url in f"{proxy.base_url}2", f"{proxy.base_url}/../../tasks":
            self.assertRaisesRegex(httpx.UnsupportedProtocol, "only requests URLs below", proxy.http_client().get, url)
        self.assertRaises(httpx.LocalProtocolError, proxy.http_client().get, "/", headers={"Name": "two\r\nlines"})
        self.assertRaisesRegex(TypeError, "remove the option verify", proxy.http_client, verify=False)

    def test_a_handler_under_test_reaches_no_node(self):
        client = self.proxy(echoes).http_client()
        task = self.app.task("call:crm", retries=0)(lambda t: client.get("/").text)
        self.assertIn("the test runner has no proxy", testing.run(self.app, task).error)
