"""Replays in the default mode, deploys, quotas and the client's routes. chaos/e2e/applications runs them on a cluster."""

import asyncio
import threading
import unittest.mock
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import test_steps
from test_steps import TIMEOUT

import quorate
from quorate._transport.cluster import Cluster


class Replays(test_steps.Case):
    def echo(self, value):
        self.calls[value] += 1
        return value

    async def replay(self, old, new):
        return await (await self.start_replay(old, new)).result_async(TIMEOUT)

    async def start_replay(self, old, new):
        def handler(t):
            if t.attempt > 1:
                return new(t)
            old(t)
            raise KeyError("replay")

        self.handle = await self.submit(self.task(handler))
        return self.handle

    async def test_a_varying_argument_is_reported(self):
        self.assertEqual(await self.replay(lambda t: t.step("s", str, 1), lambda t: t.step("s", str, 2)), "1")
        page = await self.app.request_async("GET", f"/v1/tasks/{self.handle.id}/steps")
        self.assertTrue(page["steps"][0]["mismatched"])

    async def test_a_proven_swap_waits(self):
        handle = await self.start_replay(lambda t: t.step("s", str, "a"), lambda t: [t.step("s", str, x) for x in "na"])
        await self.assert_differs(handle)

    async def test_a_step_without_a_fingerprint_keeps_its_position(self):
        def old(t):
            t.step("poll", lambda _: 1, "url", identity=None)
            t.step("poll", lambda _: 2, "url")

        self.assertEqual(await self.replay(old, lambda t: [t.step("poll", len, "url") for _ in "12"]), [1, 2])

    async def test_a_losing_question_is_withdrawn_and_keeps_its_text(self):
        def old(t):
            t.first("race", answer=lambda: t.ask("ok", "Send it?"), late=lambda: t.sleep("late", 0.1))

        handle = await self.start_replay(old, lambda t: t.ask("ok", "Delete it?"))
        await self.assert_differs(handle)
        self.assertIn(("ok", "withdrawn"), [(step.name, step.error_code) for step in await self.handle.steps_async()])

    async def test_a_renamed_effect_happens_once(self):
        pay = self.app.effect(f"pay:{uuid.uuid4().hex}", self.echo)
        await self.replay(lambda t: t.call("pay", pay, "a"), lambda t: t.step("wrap", t.call, "charge", pay, "a"))
        self.assertEqual(self.calls, {"a": 1})

    async def test_a_retry_and_a_fork_repeat_no_effect(self):
        pay, lists = self.app.effect(f"pay:{uuid.uuid4().hex}", self.echo), ["bna", "nab", "ab"]

        def handler(t):
            paid = t.map("pay", pay, t.step("list", lists.pop))
            return paid if "n" in paid else quorate.PermanentError("incomplete")

        handle = await self.submit(self.task(handler))
        with self.assertRaises(quorate.TaskFailedError):
            await handle.result_async(TIMEOUT)
        await handle.retry_async("list")
        self.assertEqual(await handle.result_async(TIMEOUT), list("nab"))
        self.assertEqual(await (await handle.fork_async("list")).result_async(TIMEOUT), list("bna"))
        self.assertEqual(self.calls, Counter("nab"))

    async def test_forks_and_submissions_descend_from_their_handler(self):
        other = self.task(lambda t: None)
        original = await other.submit_async()

        def handler(t):
            with ThreadPoolExecutor() as pool:
                return [original.fork().id, pool.submit(original.fork).result().id, pool.submit(other.submit).result().id]

        handle = await self.submit(self.task(handler))
        for created in await handle.result_async(TIMEOUT):
            with self.subTest(created):
                status = await self.app.handle(created).status_async()
                self.assertIn(handle.id, status.get("provenance", {}).get("ancestors", []))

    async def test_continuing_keeps_unread_signals(self):
        def handler(t, seen):
            if not seen:
                t.signal("start")
            return seen if len(seen) == 3 else t.continue_with([*seen, t.signal("message")])

        handle = await self.submit(self.task(handler), [])
        for value, name in enumerate(["message"] * 3 + ["start"]):
            await handle.signal_async(name, value)
        self.assertEqual(await handle.result_async(TIMEOUT), [0, 1, 2])

    async def test_log_lines_appear_once(self):
        handle = await self.submit(self.task(lambda t: (t.log("before"), t.signal("go"), t.log("after"))))
        await self.suspended(handle)
        await handle.signal_async("go")
        await handle.result_async(TIMEOUT)
        self.assertEqual(await handle.logs_async(), "before\nafter\n")

    async def test_a_draining_worker_starts_no_step(self):
        async def handler(t):
            async def is_draining():
                return t._attempt.draining

            async def stop():
                self.app.stop()
                await self.until(is_draining)

            await t.step("running", stop)
            await t.step("next", self.echo, "next")

        handle = await self.task(handler).submit_async()
        await self.app.run_async(drain=TIMEOUT)
        self.assertEqual(([step.name for step in await handle.steps_async()], self.calls), (["running"], {}))

    def intercept(self, inspect):
        send = Cluster.send

        async def intercepted(cluster, node, method, path, body, wait=0):
            inspect(path.rpartition("/")[2], body)
            return await send(cluster, node, method, path, body, wait)

        self.enterContext(unittest.mock.patch.object(Cluster, "send", intercepted))

    async def test_a_child_beyond_the_quota_releases_its_parent(self):
        def quota(route, body):
            self.calls[route] += 1
            if route == "steps" and not self.calls["release"]:
                raise quorate.QuorateError({"code": "quota_exceeded", "status": 429, "retry": "later"})

        self.intercept(quota)
        child = self.task(lambda t, x: x)
        self.assertEqual(await self.result(lambda t: [t.map("m", child, "ab"), t.attempt]), [["a", "b"], 1])

    async def test_an_unreadable_input_is_left_to_other_workers(self):
        def handler(t, size: test_steps.Size):
            pass

        reported = threading.Event()
        self.intercept(lambda route, body: route == "fail" and body.get("unreadable") and body["not_done"] and reported.set())
        await self.submit(self.task(handler), "huge")
        self.assertTrue(await asyncio.to_thread(reported.wait, TIMEOUT))

    async def test_tickets_listings_and_data_classes(self):
        target = uuid.uuid4().hex
        handle = await self.app.remote(f"export:{target}", data_class="pii").submit_async(
            compliance={"regulation_refs": ["GDPR"]}
        )
        self.assertEqual([task["task_id"] for task in await self.app.tasks_async(target=target)], [handle.id])
        self.assertEqual((await handle.status_async())["compliance"], {"regulation_refs": ["GDPR"], "data_classification": "pii"})
        self.assertIn(handle.id, (await handle.ticket_async()).url)
