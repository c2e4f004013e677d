"""Matching calls to saved steps outside strict mode."""

import unittest

from quorate._steps.history import History, Names


def saved(steps, marked=""):
    history = History(strict=False)
    for name, digest in steps.items():
        history.add({"name": name, "seq": 1, "kind": "value", "state": "done", "fingerprint": digest})
        history.known[name]["mismatched"] = name == marked
    return Names(history)


class Matching(unittest.TestCase):
    def test_a_marked_step_keeps_its_position(self):
        names = saved({"s": "py:a", "s~2": "py:b"}, marked="s")
        self.assertEqual([names.claim("s", "value", "py:b", False) for _ in range(2)], ["s", "s~2"])

    def test_a_varying_item_is_a_mismatch(self):
        names = saved({"m/0": "py:a", "m/1": "py:b"})
        self.assertEqual(names.claim_items("m", "m", "value", ["py:a", "py:c"]), ["m/0", "m/1"])
        self.assertEqual(names.history.mismatched, {"m/1"})

    def test_a_new_call_beside_an_unmatched_step_warns(self):
        names = saved({"s": "py:a", "s~2": "py:b"})
        names.claim("s", "value", "py:b", False)
        with self.assertLogs("quorate", "WARNING"):
            self.assertEqual(names.claim("s", "value", "py:c", False), "s~3")
