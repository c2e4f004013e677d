"""The scenario that each adapter must pass: an agent fills a cart, asks a person and pays once, whatever fails."""

import json
import subprocess
import sys
import threading
import time
import unittest
import uuid
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import quorate

TIMEOUT = 240
POLL_SECONDS = 0.05
PRICES = {"tea": 3, "jam": 4, "milk": 5}
TURNS = {0: ["tea", "jam"], 2: ["milk"], 3: []}  # the items that the model adds, by the number of tool results


class Services(BaseHTTPRequestHandler):
    """A chat completions API, a shop and a bank."""

    def do_POST(self):
        server = self.server
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path == "/pay":
            server.payments.append(body)
            return self.respond(200, "receipt")
        name = body if self.path == "/price" else sum(message["role"] == "tool" for message in body["messages"])
        if server.failures[name]:
            server.failures[name] -= 1
            return self.respond(503, {})
        if name == "milk" and not server.killed.is_set():
            server.stalled.set()
            return server.killed.wait(TIMEOUT)
        server.served[name] += 1
        if name in PRICES:
            return self.respond(200, PRICES[name])
        functions = {item: {"name": "add", "arguments": json.dumps({"item": item})} for item in TURNS[name]}
        calls = [{"id": item, "type": "function", "function": function} for item, function in functions.items()]
        self.respond(200, {"choices": [{"index": 0, "message": {"role": "assistant", "content": "ok", "tool_calls": calls}}]})

    def respond(self, status, body):
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


class Case(unittest.TestCase):
    def start_worker(self, *argv, **options):
        worker = self.enterContext(subprocess.Popen([sys.executable, *argv], **options))
        self.addCleanup(worker.kill)
        return worker

    def question(self, handle):
        """Returns the open question once the task is suspended."""
        deadline = time.monotonic() + TIMEOUT
        while True:
            questions = [step for step in handle.steps() if (step.kind, step.state) == ("question", "open")]
            status = handle.status()
            if questions and status.get("suspended"):
                return questions[0]
            self.assertNotIn("completed_at", status)
            self.assertLess(time.monotonic(), deadline, status)
            time.sleep(POLL_SECONDS)

    def check_checkout(self, program):
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Services))
        server.failures = Counter({2: 4, "jam": 3})
        server.served = Counter()
        server.payments = []
        server.stalled = threading.Event()
        server.killed = threading.Event()
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        target = uuid.uuid4().hex
        argv = [program, target, f"http://127.0.0.1:{server.server_port}"]

        worker = self.start_worker(*argv, "v1")
        handle = quorate.App().remote(f"shop:{target}").submit("breakfast", lease="10s")
        self.assertTrue(server.stalled.wait(TIMEOUT), handle.status())
        worker.kill()
        worker.wait()
        server.killed.set()

        worker = self.start_worker(*argv, "v1")
        question = self.question(handle)
        worker.terminate()
        worker.wait(TIMEOUT)
        self.start_worker(*argv, "v2")
        handle.answer(question.name, "yes")

        self.assertEqual(handle.result(TIMEOUT), "receipt")
        self.assertEqual(server.payments, [{"items": ["tea", "jam", "milk"], "total": 12}])
        self.assertEqual((server.served, server.failures.total()), (Counter([*TURNS, *PRICES]), 0))
