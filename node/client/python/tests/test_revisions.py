"""Revisions in the test runner. The conformance suite covers them on a cluster."""

import unittest
from typing import Any

import quorate
from quorate import testing


def shop(revision: int) -> tuple[quorate.App, quorate.Task[Any, Any]]:
    app = quorate.App()

    @app.task("shop:pack", revision=revision)
    def pack(t: quorate.Context) -> int:
        return t.revision

    @app.task("shop:order", revision=revision)
    def order(t: quorate.Context) -> list[int]:
        if t.revision >= 1:
            t.signal("kyc")
        t.step("charge", lambda: "receipt")
        t.signal("go")
        return [t.revision, t.call("pack", pack, None), t.step_count]

    return app, order


class RevisionTest(unittest.TestCase):
    def test_a_deploy_changes_only_new_runs_and_children(self) -> None:
        old = testing.run(*shop(0))
        self.assertEqual(old.signal("go").resume(shop(1)[0]).result(), [0, 1, 3])
        new = testing.run(*shop(1), signals={"go": [1]})
        self.assertEqual(new.waiting_for, ["kyc#1"])
        self.assertEqual(new.signal("kyc").resume(shop(2)[0]).result(), [1, 2, 4])

    def test_a_retry_from_the_first_step_keeps_revision_0(self) -> None:
        run = testing.run(*shop(0)).cancel().retry("charge").resume(shop(1)[0])
        self.assertEqual(run.waiting_for, ["go#1"])

    def test_invalid_revisions_are_refused(self) -> None:
        app, order = shop(2**31 - 1)
        invalid: list[Any] = [-1, 2**31, 1.5, "1", True]
        for revision in invalid:
            with self.subTest(revision), self.assertRaisesRegex((TypeError, ValueError), "use an integer"):
                app.task("shop:other", revision=revision)
            with self.subTest(revision), self.assertRaisesRegex((TypeError, ValueError), "use an integer"):
                testing.Run(app, order, revision=revision)

    def test_only_a_task_has_a_revision(self) -> None:
        options: Any = {"revision": 1}
        with self.assertRaisesRegex(TypeError, "revision"):
            quorate.App().effect("pay:card", lambda input: input, **options)
        with self.assertRaisesRegex(TypeError, "revision"):
            quorate.App().remote("shop:order", **options)
