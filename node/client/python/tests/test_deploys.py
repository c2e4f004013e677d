"""Waiting runs that continue under other code, in strict mode. chaos/e2e/applications provides the cluster."""

import itertools
import subprocess
import sys
import tempfile
import unittest
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import harness

from quorate import Context
from quorate._steps.history import DiffersError, History, Names
from quorate._steps.identity import Identity, identify, of_value


@dataclass
class Order:
    id: str
    count: int = 1


@dataclass
class GiftOrder(Order):
    gift: bool = False


class Scenarios:
    def declare(self, code: Callable[[Context], Any]) -> Any:
        def handler(t: Context) -> Any:
            result = code(t)
            t.signal("go")
            if t.attempt == 1:
                raise KeyError("the new code replays its own steps too")
            return result

        self.new_app()
        self.child = self.task("child", lambda t, _: self.count())
        self.pay = self.app.effect(f"pay:{self.target}", lambda t, _: self.count())
        return self.task("flow", handler)

    def count(self, *_: object) -> int:
        return self.note(len(self.events))

    def change(self, old: Callable[[Context], Any], new: Callable[[Context], Any]) -> Any:
        self.start(self.declare(old))
        self.waits_for("go#1")
        self.declare(new)
        self.deploy()
        self.flow.signal("go")
        return self.outcome()

    def test_an_edited_prompt_keeps_the_order_of_a_loop(self) -> None:
        def code(prompt: str, turns: int) -> Any:
            return lambda t: [
                [
                    t.step("s", self.count, prompt),
                    *t.map("m", lambda x: self.count(x, prompt), "x"),
                    t.call("c", self.child, prompt),
                ]
                for _ in range(turns)
            ]

        self.assertEqual(self.change(code("old", 1), code("new", 2)), [[0, 1, 2], [3, 4, 5]])

    def test_a_renamed_variable_swaps_nothing(self) -> None:
        def old(t: Context, a: str, b: str) -> str:
            return t.step("s", lambda: a + b)

        def new(t: Context, z: str, b: str) -> str:
            return t.step("s", lambda: z + b)

        pairs = ["12", "21"]
        self.assertEqual(self.change(lambda t: [old(t, *p) for p in pairs], lambda t: [new(t, *p) for p in pairs]), pairs)

    def test_a_new_field_repeats_nothing(self) -> None:
        def code(cls: type[Order], ids: str) -> Any:
            return lambda t: [
                t.step("s", self.count, cls("a")),
                t.call("c", self.child, cls("a")),
                t.call("keyed", self.pay, cls("a"), key=self.target),
                t.call("unkeyed", self.pay, cls("b")),
                *t.map("children", self.child, [cls("a")]),
                *t.map("m", self.count, map(cls, ids), concurrency=1),
            ]

        self.assertEqual(self.change(code(Order, "ab"), code(GiftOrder, "ba")), [0, 1, 2, 3, 4, 6, 5])

    def assert_differs(self, call: Callable[[Context, str], Any], new: str) -> None:
        self.assertEqual(self.change(lambda t: call(t, "a"), lambda t: [call(t, x) for x in new]), "step_differs")

    def test_another_identity_differs(self) -> None:
        self.assert_differs(lambda t, x: t.step("s", self.count, identity=x), "b")

    def test_another_item_differs(self) -> None:
        self.assert_differs(lambda t, x: t.map("m", self.count, [Order(x)]), "b")

    def test_a_swapped_step_differs(self) -> None:
        self.assert_differs(lambda t, x: t.step("s", self.count, x), "bca")

    def test_a_swapped_child_differs(self) -> None:
        self.assert_differs(lambda t, x: t.call("c", self.child, x), "ba")

    def test_an_edited_prompt_hides_no_swap(self) -> None:
        def code(prompt: str, items: str) -> Any:
            return lambda t: [t.step("s", self.count, prompt, item) for item in items]

        self.assertEqual(self.change(code("old", "ab"), code("new", "ba")), "step_differs")

    def test_captured_variables_may_grow_and_vary(self) -> None:
        runs = itertools.count()

        def turn(t: Context, messages: list[str], run: int) -> int:
            t.step("log", lambda size: [size, run], len(messages))
            return t.step("model", lambda: len(messages))

        self.start(self.declare(lambda t: [turn(t, ["x" * 8000] * n, next(runs)) for n in range(12)]))
        self.flow.signal("go")
        self.assertEqual(self.outcome(), list(range(12)))


class InMemory(Scenarios, harness.InMemory):
    pass


class OnCluster(Scenarios, harness.OnCluster):
    def test_a_corrected_question_keeps_its_answer(self) -> None:
        self.start(self.task("flow", lambda t: t.ask("ok", "Aprove the refund?")))
        self.waits_for("ok")
        self.new_app()
        self.task("flow", lambda t: t.ask("ok", "Approve the refund?"))
        self.deploy()
        self.flow.answer("ok", "yes")
        self.assertEqual(self.outcome(), "yes")


class EditedLoops(unittest.TestCase):
    def deploy(self, *versions: list[tuple[Any, ...]]) -> list[str]:
        """Makes the calls of each version twice, and returns the names of the last ones."""
        history = History(strict=True)
        for calls in versions:
            history.code_since = len(history.known)
            for _ in range(2):
                names = Names(history)
                claimed = [self.call(names, identify(print, args, {}, strict=True)) for args in calls]
        return claimed

    def call(self, names: Names, call: Identity) -> str:
        name = names.claim("s", "value", call, False)
        if not names.history.has(name):
            step = {"name": name, "seq": len(names.history.known) + 1, "kind": "value", "state": "done"}
            names.history.add(step | {"fingerprint": call.fingerprint(), "scope": call.word_sums})
        return name

    def test_a_moved_argument_differs(self) -> None:
        for old, new in ("a", "ba"), ("ab", "b"), ("ab", "ba"), ("ab", "cab"), ("ab", "acb"):
            with self.subTest(old=old, new=new), self.assertRaisesRegex(DiffersError, "step 's' "):
                self.deploy([("old", x) for x in old], [("new", x) for x in new])

    def test_items_that_move_inside_the_prompt_differ(self) -> None:
        for old, new in ("ab", "ba"), ("ab", "cab"), ("abcd", "bcd"):
            with self.subTest(old=old, new=new), self.assertRaisesRegex(DiffersError, "step 's' "):
                self.deploy([(f"Price {x}",) for x in old], [(f"Find the price:\n{x}.",) for x in new])

    def test_edits_alone_resume(self) -> None:
        loops: dict[str, Callable[[str, int], tuple[Any, ...]]] = {
            "argument": lambda prompt, i: (prompt, i),
            "text": lambda prompt, i: (f"{prompt} {i}",),
            "nested": lambda prompt, i: (prompt, i // 2, i % 2),
            "two prompts": lambda prompt, i: (prompt if i % 2 else "review", i // 2),
            "agent": lambda prompt, i: (prompt, [prompt, *["continue"] * i]),
            "every message": lambda prompt, i: ([f"{prompt} {turn}" for turn in range(i + 1)],),
        }
        for name, prompts, turns in itertools.product(loops, ["pqr", "pqq", "pqp"], itertools.combinations(range(1, 7), 2)):
            with self.subTest(name, prompts=prompts, turns=turns):
                versions = [[loops[name](prompt, i) for i in range(n)] for prompt, n in zip(prompts, (*turns, 8), strict=True)]
                self.assertEqual(self.deploy(*versions), ["s", *(f"s~{n}" for n in range(2, 9))])


class Digests(unittest.TestCase):
    def claim(self, saved: list[str], calls: list[Identity], strict: bool) -> list[str]:
        history = History(strict)
        for name, fingerprint in zip(["s", "s~2"], saved, strict=True):
            history.add({"name": name, "seq": 1, "kind": "value", "state": "done", "fingerprint": fingerprint})
        names = Names(history)
        return [names.claim("s", "value", call, False) for call in calls]

    def test_a_closure_matches_its_released_fingerprint(self) -> None:
        def call(a: int, b: int) -> Identity:
            return identify(lambda: b - a, (), {}, strict=True)

        self.assertEqual(self.claim([of_value([1, 2]), of_value([2, 1])], [call(2, 1), call(1, 2)], True), ["s~2", "s"])

    def test_only_an_api_key_may_rotate_and_only_by_default(self) -> None:
        def replay(function: Any, order: str, strict: bool = False) -> list[str]:
            calls = [identify(function, (f"sk-{x}",), {}, strict) for x in "ab" + order]
            return self.claim([call.fingerprint() for call in calls[:2]], calls[2:], strict)

        self.assertEqual(replay(lambda api_key: 0, "cd"), ["s", "s~2"])
        self.assertEqual(replay(lambda api_key: 0, "ba"), ["s~2", "s"])
        self.assertRaises(DiffersError, replay, lambda api_key: 0, "c", strict=True)
        self.assertRaises(DiffersError, replay, lambda api_key: 0, "ca")

    def test_the_code_digest_follows_the_source_but_not_its_directory(self) -> None:
        def digest(prompt: str) -> bytes:
            directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
            (directory / "prompts.py").write_text(f"PROMPT = {prompt!r}")
            (directory / "main.py").write_text(
                "import prompts, quorate._introspection.code_digest as c; print(c.code_digest(None, []))"
            )
            return subprocess.check_output([sys.executable, directory / "main.py"])

        self.assertEqual(digest("a"), digest("a"))
        self.assertNotEqual(digest("a"), digest("b"))
