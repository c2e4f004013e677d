"""Batch submissions, and submissions on the caller's thread."""

import asyncio
import contextvars
import http.server
import json
import logging
import signal
import threading
import unittest
from typing import Any
from unittest import mock

import harness
from test_steps import TIMEOUT

import quorate
from quorate import testing
from quorate._tasks import direct as _direct
from quorate._transport import batches as _batches


def kinds(results: list[Any]) -> list[str]:
    return [getattr(result, "code", type(result).__name__) for result in results]


class OnCluster(harness.OnCluster):
    def test_each_item_gets_its_handle_or_error(self) -> None:
        echo = self.task("echo", lambda t, x: x)
        first = echo.submit(["a", 1], key=self.target + "a", priority="high")
        inputs = [["a", 1], ["a", 2], ["b", object()], [], ["c", "x" * (3 << 19)], ["d", 1], ["d", 1]]
        results = echo.submit_many(iter(inputs), key=lambda x: self.target + x[0], priority="high")
        self.assertEqual(kinds(results[1:4]), ["idempotency_key_reused", "TypeError", "IndexError"])
        self.assertEqual((results[0].id, results[4].status, results[5].id), (first.id, 413, results[6].id))
        self.deploy()
        self.assertEqual((results[5].result(TIMEOUT), results[5].status()["priority"]), (["d", 1], "high"))

    def test_a_commands_tasks_descend_from_its_task(self) -> None:
        root = self.task("root", lambda t, x: x).submit(1).id
        for variable, ancestors in {root: [root], "not an ID": None}.items():
            with mock.patch.dict("os.environ", QUORATE_TASK_ID=variable):
                self.new_app()
                task = self.task("part", lambda t, x: x).submit(1).status()
            self.assertEqual(task.get("provenance", {}).get("ancestors"), ancestors)

    def test_tasks_share_no_state_and_no_failure(self) -> None:
        local = threading.local()
        variable = contextvars.ContextVar("variable", default=0)

        def handler(t: quorate.Context, size: int) -> Any:
            inherited = vars(local).get("size", 0) + variable.get()
            local.size = size
            variable.set(size)
            return [inherited, "x" * size]

        huge, *small = self.task("fill", handler).submit_many([3 << 19] + [1] * 20)
        self.deploy()
        self.assertEqual([handle.result(TIMEOUT) for handle in small], [[0, "x"]] * 20)
        self.assertRaisesRegex(quorate.TaskFailedError, "cannot be stored", huge.result, TIMEOUT)


class InMemory(harness.InMemory):
    def test_a_handler_submits_a_batch_once(self) -> None:
        double = self.task("double", lambda t, x: self.note(2 * x))

        async def handler(t: quorate.AsyncContext) -> Any:
            handles = await double.submit_many_async([1, 2], key=str)
            await t.step("causes a replay", int)
            return [await handle.result_async() for handle in handles]

        self.assertEqual((testing.run(self.app, self.task("flow", handler)).result(), self.events), ([2, 4], [2, 4]))

    def test_a_mistake_in_the_call_raises(self) -> None:
        task = self.app.remote("a:b")
        for inputs, options in [("ab", {}), ({"a": 1}, {}), ([1], {"key": "same"}), ([1], {"priorty": "low"})]:
            self.assertRaises(TypeError, task.submit_many, inputs, **options)
        self.assertEqual(task.submit_many([]), [])


class Responder(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        case = self.server.case
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        case.bodies.append(body)
        case.ports.append(self.client_address[1])
        response = (case.script.pop(0) if case.script else case.respond)(body)
        if response is None:
            self.close_connection = True
            return
        text = json.dumps(response).encode()
        head = b"HTTP/1.1 %d -\r\nTransfer-Encoding: chunked\r\n\r\n" % response.get("status", 200)
        self.wfile.write(head + b"%x\r\n%b\r\n0\r\n\r\n" % (len(text), text))


def problem(code: str, status: int, retry: str = "no") -> dict[str, Any]:
    return {"code": code, "layer": 1, "status": status, "retry": retry}


class WithFaults(unittest.TestCase):
    def setUp(self) -> None:
        logging.getLogger("quorate").setLevel(logging.ERROR)
        self.bodies: list[Any] = []
        self.ports: list[int] = []
        self.script: list[Any] = []  # functions that respond to the next requests; None loses the response
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Responder))
        server.case = self
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        self.addCleanup(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}"
        self.enterContext(mock.patch.dict("os.environ", QUORATE_TLS_CA="", QUORATE_TOKEN=""))
        self.task = quorate.App(self.url, patience=TIMEOUT).remote("a:b")

    def respond(self, body: Any) -> Any:
        if isinstance(body, dict):
            return {"error": problem("no_leader", 503, "later")} if body["input"] == "stuck" else {"task_id": str(body["input"])}
        if any(spec["input"] == "bad" for spec in body):
            return problem("bad_json", 400)
        return {"tasks": [self.respond(spec) for spec in body]}

    def test_a_batch_is_split_by_count_and_size(self) -> None:
        inputs = [str(i) for i in range(_batches.MAX_ITEMS + 1)] + ["x" * (_batches.MAX_BYTES // 2)] * 2
        self.assertEqual([handle.id for handle in self.task.submit_many(inputs)], inputs)
        self.assertEqual([len(body) for body in self.bodies], [_batches.MAX_ITEMS, 2, 1])

    def test_a_batch_keeps_its_keys_after_a_lost_response(self) -> None:
        self.script = [lambda _: None]
        self.assertEqual(kinds(self.task.submit_many([1, 2])), ["Handle"] * 2)
        self.assertEqual(self.bodies[0], self.bodies[1])

    def test_a_bad_or_stuck_item_affects_only_itself(self) -> None:
        results = quorate.App(self.url, patience=0.001).remote("a:b").submit_many(["stuck", 1, "bad", 2])
        self.assertEqual(kinds(results), ["no_leader", "Handle", "bad_json", "Handle"])
        self.assertEqual([results[0].key], [spec["idempotency_key"] for spec in self.bodies[-1]])

    def test_a_refused_request_is_the_error_of_each_item(self) -> None:
        self.script = [lambda _: problem("forbidden", 403)]
        self.assertEqual(kinds(self.task.submit_many([1, 2])), ["forbidden"] * 2)

    def test_small_submissions_share_a_connection_of_the_caller(self) -> None:
        for input in (1, 2, 3, "x" * _direct.MAX_BODY_BYTES):
            self.assertEqual(self.task.submit(input).id, str(input))
        self.assertEqual([self.ports.index(port) for port in self.ports], [0, 1, 1, 0])

    def test_a_failed_first_try_is_repeated_with_its_key(self) -> None:
        self.task.submit(0)
        for fault in (lambda _: None, lambda _: problem("no_leader", 503, "later")):
            self.script = [fault]
            self.assertEqual(self.task.submit(1).id, "1")
            self.assertEqual(self.bodies[-1], self.bodies[-2])
        self.script = [lambda _: problem("forbidden", 403)]
        self.assertRaisesRegex(quorate.QuorateError, "forbidden", self.task.submit, 1)

    def test_only_a_generated_key_that_is_not_in_doubt_gives_way_to_a_spare_key(self) -> None:
        def full(body: Any) -> Any:
            error = problem("memory_full", 507, "later") | {"spare_key": "auto-spare"}
            return error if isinstance(body, dict) else {"tasks": [{"error": error}]}

        def unknown(_: Any) -> Any:
            return problem("outcome_unknown", 504, "same_key")

        ways = {
            "blocking": lambda **options: self.task.submit(1, **options),
            "async": lambda **options: asyncio.run(self.task.submit_async(1, **options)),
            "many": lambda **options: self.task.submit_many([1], **{name: lambda _: "auto-mine" for name in options}),
        }
        cases = [({}, [full], True), ({"key": "auto-mine"}, [full], False), ({}, [unknown, full], False)]
        self.task.submit(0)
        for way, submit in ways.items():
            for number, (options, script, replaced) in enumerate([*cases, ({}, [lambda _: None, full], False)]):
                with self.subTest(way=way, case=number):
                    self.script = list(script)
                    submit(**options)
                    self.assertEqual("auto-spare" in json.dumps(self.bodies[-1]), replaced)

    def test_a_timeout_of_the_first_try_leaves_the_node(self) -> None:
        app = quorate.App([self.url, self.url + "/second"])
        app.remote("a:b").submit(0)
        with mock.patch.object(_direct, "_exchange", side_effect=TimeoutError):
            self.assertEqual(app.remote("a:b").submit(1).id, "1")
        self.assertEqual(app._link.cluster.current.url, self.url + "/second")

    def test_an_endless_header_is_refused(self) -> None:
        reader = _direct._Reader(mock.Mock(recv=lambda count: b"x" * count))
        self.assertRaisesRegex(Exception, "too long", _direct.drive, reader.readuntil(b"\r\n"))

    def test_an_alarm_of_the_program_is_not_a_network_error(self) -> None:
        def alarm(*_: object) -> None:
            raise TimeoutError("alarm")

        self.task.submit(0)
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, alarm))
        with mock.patch.object(_direct, "_connect", lambda *_: signal.raise_signal(signal.SIGALRM)):
            self.assertRaisesRegex(TimeoutError, "alarm", self.task.submit, 1)
