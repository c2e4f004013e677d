"""The proxy's HTTP clients with httpx and httpx2, and a mock node. It needs both packages, anthropic, openai and mcp."""

import asyncio
import json
import subprocess
import sys
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import anthropic
import httpx
import httpx2
import openai
from mcp import ClientSession
from mcp.client.streamable_http import streamable_http_client

import quorate

PROMPT = {"model": "mock", "max_tokens": 1, "messages": [{"role": "user", "content": "hello"}]}


class Node(BaseHTTPRequestHandler):
    """Responds as a model or a tool whose text is the request's Authorization header."""

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if request.get("model") == "broken":
            return
        text = self.headers["Authorization"]
        content = [{"type": "text", "text": text}]
        server = {"protocolVersion": "2025-06-18", "capabilities": {}, "serverInfo": {"name": "mock", "version": "1"}}
        body = json.dumps(
            {
                "messages": {"type": "message", "content": content},
                "completions": {"choices": [{"message": {"content": text}}]},
                "mcp": {"jsonrpc": "2.0", "id": request.get("id"), "result": {**server, "tools": [], "content": content}},
            }[self.path.rpartition("/")[2]]
        )
        status = 202 if "method" in request and "id" not in request else 200
        kind = "application/json"
        if request.get("stream"):
            kind = "text/event-stream"
            body = f'event: message_start\ndata: {{"type": "message_start", "message": {body}}}\n\n'
        self.wfile.write(f"HTTP/1.0 {status} OK\r\nContent-Type: {kind}\r\n\r\n{body}".encode())


class Packages(unittest.TestCase):
    def setUp(self):
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Node))
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        self.addCleanup(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}"
        self.proxy = quorate.App([self.url], token="own").proxy("model")
        self.settings = {"base_url": self.proxy.base_url, "api_key": self.proxy.token, "max_retries": 0}

    def test_anthropic(self):
        client = anthropic.Anthropic(http_client=self.proxy.http_client(httpx2), **self.settings)
        self.assertEqual(client.messages.create(**PROMPT).content[0].text, "Bearer own")
        self.assertEqual(
            [event.message.content[0].text for event in client.messages.create(**PROMPT, stream=True)], ["Bearer own"]
        )
        self.assertRaises(anthropic.APIConnectionError, client.messages.create, **{**PROMPT, "model": "broken"})
        client = anthropic.AsyncAnthropic(http_client=self.proxy.async_http_client(httpx2), **self.settings)
        self.assertEqual(asyncio.run(client.messages.create(**PROMPT)).content[0].text, "Bearer own")

    def test_openai(self):
        package = httpx if issubclass(openai.DefaultHttpxClient, httpx.Client) else httpx2
        client = openai.OpenAI(http_client=self.proxy.http_client(package), **self.settings)
        self.assertEqual(client.chat.completions.create(**PROMPT).choices[0].message.content, "Bearer own")
        client = openai.AsyncOpenAI(http_client=self.proxy.async_http_client(package), **self.settings)
        self.assertEqual(asyncio.run(client.chat.completions.create(**PROMPT)).choices[0].message.content, "Bearer own")

    def test_mcp(self):
        async def call():
            async with (
                streamable_http_client(f"{self.proxy.base_url}/mcp", http_client=self.proxy.async_http_client()) as streams,
                ClientSession(*streams[:2]) as session,
            ):
                await session.initialize()
                return await session.call_tool("search", {})

        self.assertEqual(asyncio.run(call()).content[0].text, "Bearer own")

    def test_errors_are_those_of_the_package(self):
        for package in httpx, httpx2:
            with self.subTest(package.__name__):
                client = self.proxy.http_client(package)
                self.assertRaises(package.ReadError, client.post, "/messages", json={"model": "broken"})
                self.assertRaises(package.UnsupportedProtocol, client.get, f"{self.url}/v1/tasks")
        self.assertRaisesRegex(TypeError, "pass the module httpx or httpx2", self.proxy.http_client, "httpx2")

    def test_the_default_package(self):
        for setup, expected in [
            ("pass", "httpx"),
            ("import httpx2, httpx", "httpx"),
            ("import anthropic", "httpx2"),
            ("sys.modules['httpx'] = None", "httpx2"),  # as if it were not installed
        ]:
            client = f"quorate.App([{self.url!r}]).proxy('model').http_client()"
            program = f"import sys, quorate\n{setup}\nprint(type({client}).__module__.partition('.')[0])"
            with self.subTest(setup):
                self.assertEqual(subprocess.check_output([sys.executable, "-B", "-c", program], text=True).strip(), expected)
