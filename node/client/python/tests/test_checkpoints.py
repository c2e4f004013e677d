"""The stored form of the steps' checkpoints. test_compatibility has whole programs."""

import unittest

from quorate._checkpoints import MAX_CHECKPOINT_BYTES, SEVERAL, Checkpoints
from quorate._requests import MAX_RECORD_BYTES, Requests


def load(*records, **lease):
    requests = Requests()
    requests.load(records)
    return Checkpoints({"epoch": 7, **lease}, requests)


class StoredForm(unittest.TestCase):
    def test_a_crash_between_the_record_and_the_state(self):
        saved = load("!checkpoint=1:1:a", "!checkpoint=3:1:b", checkpoint={"version": 2, "state": 5})
        self.assertEqual([saved.read(name) for name in ("", "a", "a/inner", "ab", "b")], [5, 5, 5, None, None])
        self.assertEqual([saved.next_version([("a", n)]) for n in (6, 7)], [(6, "!checkpoint=3:7:a"), (7, "")])

    def test_a_step_resumes_from_the_state_of_an_older_sdk(self):
        self.assertEqual(load(checkpoint={"version": 2, "state": 5}).read("a"), 5)

    def test_the_oldest_states_give_way_at_the_limit(self):
        states = [(name, "x" * (MAX_CHECKPOINT_BYTES // 3)) for name in "abc"]
        self.assertEqual(load().next_version(states), ({SEVERAL: states[1:]}, ""))

    def test_a_long_name_and_a_keyed_run_need_no_record(self):
        for saved, name in (load(), "n" * MAX_RECORD_BYTES), (load(kept_steps={"key": "ann"}), "a"):
            self.assertEqual(saved.next_version([(name, 1)]), ({SEVERAL: [(name, 1)]}, ""))
