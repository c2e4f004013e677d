"""Finding tasks, and changing many at once."""

import asyncio
from datetime import UTC, datetime, timedelta
from unittest import mock

import harness

import quorate


class OnCluster(harness.OnCluster):
    def test_bulk_changes_only_the_counted_tasks(self) -> None:
        job = self.app.remote(f"job:{self.target}")
        handles = [job.submit(n, key=f"{self.target} +{n}") for n in range(3)]
        self.assertEqual([task["task_id"] for task in self.app.tasks(key=f"{self.target} +1")], [handles[1].id])
        self.assertEqual(self.app.count(target=self.target, since=datetime.now(UTC) - timedelta(days=1)), 3)
        self.assertEqual(self.app.count(target=self.target, retrying=True), 0)
        plan = self.app.bulk("cancel", target=self.target, dry_run=True)
        job.submit(3)
        result = self.app.bulk("cancel", target=self.target, cutoff=plan.cutoff)
        self.assertEqual((plan.matched, plan.done, result.done), (3, 0, 3))
        self.assertEqual(asyncio.run(self.app.count_async(target=self.target, state=["ready", "failed"])), 1)
        self.assertEqual(asyncio.run(self.app.bulk_async("retry", target=self.target, state="cancelled")).done, 3)

    def test_a_session_has_both_names(self) -> None:
        job = self.app.remote(f"job:{self.target}")
        inside = job.submit(1, session=self.target)
        job.submit(2)
        for name in ("session", "session_id"):
            self.assertEqual([task["task_id"] for task in self.app.tasks(**{name: self.target})], [inside.id])
            self.assertEqual(self.app.count(**{name: self.target}), 1)
        self.assertRaises(ValueError, self.app.tasks, session="a", session_id="b")
        self.assertEqual(self.app.bulk("cancel", session=self.target).done, 1)

    def test_an_unknown_key_is_named_as_such(self) -> None:
        with self.assertRaisesRegex(quorate.QuorateError, "bad_task_id.*no task has this ID or.* key"):
            self.app.handle(f"order-{self.target}").signal("paid", 1)

    def test_ages_count_from_the_dry_run(self) -> None:
        self.app.remote(f"job:{self.target}").submit(1)
        for age in ("2h", timedelta(hours=2), "2020-01-01T00:00:00Z"):
            self.assertEqual(
                (self.app.count(target=self.target, since=age), self.app.count(target=self.target, until=age)), (1, 0)
            )
        self.assertRaises(ValueError, self.app.count, since="yesterday")
        plan = self.app.bulk("cancel", target=self.target, until="2h", dry_run=True)
        with mock.patch("quorate._tasks.query.time", time_ns=lambda: 2**62):
            self.assertEqual(self.app.bulk("cancel", target=self.target, until="2h", cutoff=plan.cutoff).done, 0)
            self.assertEqual(self.app.bulk("cancel", target=self.target, until="2h").done, 1)

    def test_a_mistaken_filter_is_refused(self) -> None:
        for filters in ({}, {"key": ""}, {"key": None}, {"retrying": False}, {"target": self.target, "limit": 1}):
            with self.subTest(filters), self.assertRaises(ValueError):
                self.app.bulk("cancel", **filters)
        with self.assertRaises(quorate.QuorateError):
            self.app.bulk("cancel", target=self.target, eror="typo")

    def test_pages_add_up(self) -> None:
        page = {"cutoff": "c", "matched": 3, "done": 2, "skipped": [{"code": "bad_state", "count": 1, "task_ids": ["t"]}]}
        seen: list[quorate.BulkResult] = []
        with mock.patch.object(self.app._link.cluster, "call", side_effect=[page, page | {"next_cursor": "n"}, page]) as call:
            result = self.app.bulk("retry", error="x", progress=seen.append)
        self.assertEqual([(total.cutoff, total.done) for total in seen], [("c", 0), ("c", 2), ("c", 4)])
        self.assertEqual((result.skipped["bad_state"]["count"], call.call_args.args[1]), (2, "/v1/task-bulk?error=x&cursor=n"))

    def test_a_step_records_its_tries(self) -> None:
        def charge() -> float:
            self.note("try")
            return 1 / (len(self.events) // 3)

        self.start(self.task("order", lambda t: t.step("charge", charge)))
        self.assertEqual(self.outcome(), 1)
        self.assertEqual(self.app.request("GET", f"/v1/tasks/{self.flow.id}/steps")["steps"][-1]["tries"], 3)

    def test_an_error_outside_a_step_logs_its_traceback(self) -> None:
        def order(t: quorate.Context) -> None:
            raise KeyError("card")

        self.start(self.task("order", order, retries=0))
        self.assertEqual(self.outcome(), "failed")
        self.assertEqual(self.flow.status()["error"], "KeyError: 'card'")
        self.assertEqual(self.flow.logs(), "")
        text = self.app.request("GET", f"/v1/tasks/{self.flow.id}/logs")["attempts"][0]["text"]
        self.assertRegex(text, r"(?s)^--- uncaught error ---\nKeyError: 'card'\nTraceback.*test_query.py.*in order")
