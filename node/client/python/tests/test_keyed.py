"""Keyed workflows, batches of signals and published values, in the test runner and on a cluster."""

import asyncio
import runpy
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import harness
from test_steps import TIMEOUT

import quorate
from quorate import testing
from quorate._tasks import keyed as _keyed

KEY = "ann & bob/é"
EXAMPLES = Path(__file__).resolve().parents[4] / "docs/examples/python"


def collect(t, seen=[]):  # noqa: B006
    seen.append(t.signal("m"))
    return seen


class Scenarios:
    """`exchange` sends all its messages before a handler runs, and returns their replies."""

    def keyed(self, function, **options):
        return self.task("keyed", function, keyed=True, **options)

    def test_each_run_gets_the_last_result(self):
        self.assertEqual(self.exchange(self.keyed(collect), 1, 2, 3), [[1], [1, 2], [1, 2, 3]])
        self.assertEqual(self.state(), [1, 2, 3])
        self.assertEqual(collect.__defaults__, ([],))

    def test_batches_end_at_max_or_with_the_mailbox(self):
        async def batch(t):
            return await t.signals("m", max=3)

        self.assertEqual(self.exchange(self.keyed(batch), 1, 2, 3, 4, 5), [[1, 2, 3]] * 3 + [[4, 5]] * 2)

    def test_a_run_that_reads_nothing_takes_one_message(self):
        self.assertEqual(self.exchange(self.keyed(lambda t, count=0: count + 1), "a", "b"), [1, 2])

    def check_races(self, per_run):
        def cart(t, seen=()):
            branches = {"add": lambda: t.signal("add"), "remove": lambda: t.signal("remove")}
            return [*seen, *(t.first("op", **branches)[1] for _ in range(per_run))]

        names = ["add", "remove", "add", "add", "remove", "remove"]
        replies = self.exchange(self.keyed(cart), *range(6), name_of=names.__getitem__)
        self.assertEqual(replies, [list(range((i // per_run + 1) * per_run)) for i in range(6)])

    def test_the_oldest_message_wins_a_race(self):
        self.check_races(per_run=1)

    def test_a_message_that_loses_keeps_its_place(self):
        self.check_races(per_run=6)

    def test_none_deletes_the_state(self):
        self.exchange(self.keyed(lambda t: t.signal("m")), 1, None)
        self.assertIsNone(self.state())

    def test_runs_have_their_own_idempotency_keys(self):
        first, second = self.exchange(self.keyed(lambda t: [t.run_key, t.key]), 1, 2)
        self.assertEqual([first[0], second[0]], [KEY, KEY])
        self.assertNotEqual(first[1], second[1])

    def test_a_retry_gets_its_message_and_the_current_state(self):
        broken = {2}

        def handler(t, seen=()):
            value = t.signal("m")
            t.step("note", lambda value, _: self.note(value), value, seen)
            if value in broken:
                raise quorate.PermanentError("broken")
            return [*seen, value]

        self.assertEqual(self.exchange(self.keyed(handler), 1, 2, 3), [[1], "failed", [1, 3]])
        broken.clear()
        self.assertEqual(self.retry(1), [1, 3, 2])
        self.assertEqual(self.events, [1, 2, 3, 2])

    def test_a_retry_computes_from_a_newer_state_without_paying_again(self):
        broken = {5}
        pay = self.app.effect(f"pay:{self.target}", lambda t, amount: self.note(amount))

        def handler(t, total=0):
            value = t.signal("m")
            total = t.step("calc", sum, [total, value])
            t.call("pay", pay, total)
            if value in broken:
                raise quorate.PermanentError("broken")
            return total

        self.assertEqual(self.exchange(self.keyed(handler), 5, 100), ["failed", 100])
        broken.clear()
        self.assertEqual(self.retry(0), 105)
        self.assertEqual(self.events, [5, 100])

    def test_a_retry_keeps_its_batch(self):
        broken = [True]

        def handler(t):
            batch = t.step("note", self.note, t.signals("m"))
            if broken:
                raise quorate.PermanentError("broken")
            return batch

        self.assertEqual(self.exchange(self.keyed(handler), 1, 2), ["failed"] * 2)
        broken.clear()
        self.assertEqual(self.retry(0), [1, 2])
        self.assertEqual(self.events, [[1, 2]])

    def test_a_replay_does_not_bring_back_a_published_value(self):
        def handler(t):
            t.publish(stage="first")
            if t.attempt == 2:
                return task.handle(key=t.run_key).wait("stage")
            t.publish(stage="second")
            raise ConnectionError

        task = self.keyed(handler)
        self.assertEqual(self.exchange(task, 1), ["second"])

    def test_a_handler_sends_once_in_each_continuation(self):
        target = self.keyed(collect)
        post = _keyed.Send.post

        async def crash_after_first(send, key):
            message = await post(send, key)
            if not self.events:
                raise ConnectionError(self.note("crash"))
            return message

        def sender(t, is_continued):
            message = target.send(KEY, "m", "same")
            if not is_continued:
                t.continue_with(True)
            return message.result()

        with mock.patch.object(_keyed.Send, "post", crash_after_first):
            self.start(self.task("sender", sender))
            self.assertEqual(self.outcome(), ["same", "same"])

    def test_an_async_handler_sends_from_branches_and_threads(self):
        target = self.keyed(collect)

        async def sender(t):
            await asyncio.gather(target.send_async("a", "m", 1), target.send_async("b", "m", 1), t.publish(n=1), t.publish(n=2))
            await t.step("tool", lambda: target.send("a", "m", 2).id)
            if t.attempt == 1:
                raise ConnectionError
            return await (await target.send_async("a", "m", 3)).result_async()

        self.start(self.task("sender", sender))
        self.assertEqual(self.outcome(), [1, 2, 3])

    def test_a_plain_handler_sends_from_pools_and_coroutines(self):
        target = self.keyed(collect)

        async def tool():
            await target.send_async("a", "m", 2)

        def sender(t):
            with ThreadPoolExecutor() as pool:
                pool.submit(target.send, "a", "m", 1).result()
            t.step("tool", tool)
            if t.attempt == 1:
                raise ConnectionError
            return target.send("a", "m", 3).result()

        self.start(self.task("sender", sender))
        self.assertEqual(self.outcome(), [1, 2, 3])


class TestInMemory(Scenarios, harness.InMemory):
    def exchange(self, task, *values, name_of=lambda _: "m"):
        self.flow = testing.Run(self.app, task, key=KEY)
        for value in values:
            self.flow.send(name_of(value), value)
        return [reply.state if isinstance(reply, Exception) else reply for reply in self.flow.resume().replies]

    def state(self):
        return self.flow.key_state

    def retry(self, index):
        return self.flow.retry().resume().replies[index]

    def test_the_state_expires(self):
        run = testing.run(self.app, self.keyed(collect, state_ttl="1h"), [0], signals={"m": [1]})
        self.assertEqual(run.resume(within="59m").key_state, [0, 1])
        self.assertIsNone(run.resume(within="1m").key_state)

    def test_a_message_to_another_program_is_recorded(self):
        remote = self.app.remote("chat:user")
        run = testing.run(self.app, self.task("sender", lambda t: remote.send(KEY, "m", 1).id))
        self.assertEqual(run.messages(remote, KEY), [("m", 1)])

    def test_invalid_calls(self):
        task = self.keyed(collect)
        for text, call in {
            "without keyed": lambda: self.app.task("a:b", state_ttl=1),
            "state_ttl is 0": lambda: self.keyed(collect, state_ttl=0),
            "schedule another": lambda: self.keyed(collect, cron="* * * * *"),
            "cannot have a key": lambda: self.keyed(collect, limit=quorate.Limit(key="a", each=1)),
            "use send": task.submit,
            "the key is 7": lambda: task.send(7, "m"),
            "1 to 256 bytes": lambda: task.send("é" * 129, "m"),
            "id is ''": lambda: task.send(KEY, "m", id=""),
            "either": lambda: task.handle("id", key=KEY),
        }.items():
            self.assertRaisesRegex((TypeError, ValueError), text, call)
        for text, handler in {
            "max is 0": lambda t: t.signals("m", max=0),
            "timed out": lambda t: t.signals("m", timeout="1h"),
            "cannot be a branch": lambda t: t.first("race", batch=lambda: t.signals("m")),
            "no values": lambda t: t.publish(),
            "use send": lambda t: t.call("child", task),
        }.items():
            self.new_app()
            self.assertIn(text, testing.run(self.app, self.task("bad", handler)).error)

    def test_the_debounce_example(self):
        example = runpy.run_path(str(EXAMPLES / "debounce.py"))
        run = testing.Run(example["app"], example["reindex"], key="doc")
        with mock.patch("builtins.print") as printed:
            for text in "a", "ab", "abc":
                run.send("edit", text).resume(within="1.5s")
            run.resume().send("edit", "abcd").resume()
        self.assertEqual([call.args[0] for call in printed.call_args_list], ["indexed doc: abc", "indexed doc: abcd"])


class TestOnCluster(Scenarios, harness.OnCluster):
    def exchange(self, task, *values, name_of=lambda _: "m"):
        self.key = task.handle(key=KEY)
        self.messages = [task.send(KEY, name_of(value), value) for value in values]
        self.deploy()
        return [self.reply(message) for message in self.messages]

    def reply(self, message) -> Any:
        try:
            return message.result(TIMEOUT)
        except quorate.TaskFailedError as error:
            return error.state

    def state(self):
        return self.key.state()

    def retry(self, index):
        self.messages[index].run().retry()
        return self.messages[index].result(TIMEOUT)

    def test_a_remote_sender_repeats_an_id_and_deletes_the_state(self):
        remote = quorate.App().remote(self.keyed(collect).capability)
        first = remote.send(KEY, "m", 1, id="once")
        key = remote.handle(key=KEY)
        self.assertRaises(quorate.WaitTimeoutError, first.result, 0)
        self.assertRaisesRegex(quorate.QuorateError, "key_busy", key.delete)
        self.deploy()
        self.assertEqual(key.message(first.id).result(TIMEOUT), [1])
        self.assertEqual(remote.send(KEY, "m", 1, id="once").result(TIMEOUT), [1])
        key.delete()
        self.assertEqual(remote.send(KEY, "m", 2).result(TIMEOUT), [2])

    def test_a_stream_follows_a_message_that_lost_a_race(self):
        def handler(t):
            if self.events:
                return t.stream("reply", iter([t.signal("late")]))
            t.first("race", m=lambda: t.signal("m"), late=lambda: t.signal("late"))
            t.stream("reply", iter(["early"]))
            t.signal("go")
            return self.note(None)

        task = self.keyed(handler)
        first = task.send(KEY, "m")
        late = task.send(KEY, "late", "mine")
        self.deploy()
        self.assertEqual(next(event.text for event in first.stream() if event.text), "early")
        with ThreadPoolExecutor() as pool:
            events = pool.submit(list, late.stream())
            task.send(KEY, "go")
            text = "".join("|" if event.type == "reset" else event.text for event in events.result(TIMEOUT))
        self.assertEqual([text.rpartition("|")[2], late.result(TIMEOUT)], ["mine", "mine"])

    def test_a_handler_outlasts_a_full_mailbox(self):
        def count(t, total=0):
            if not total:
                t.signal("go")
            return total + len(t.signals("m"))

        task = self.keyed(count)
        for _ in range(256):
            task.send(KEY, "m")
        impatient = quorate.App(patience=0.001).remote(task.capability)
        self.assertRaisesRegex(quorate.UnavailableError, "mailbox_full", impatient.send, KEY, "m")
        self.start(self.task("sender", lambda t: self.note(task).send(KEY, "m").result(), retries=0))
        self.until(lambda _: len(self.events) > 1)
        task.handle(task.handle(key=KEY).status()["open_task_id"]).signal("go")
        self.assertEqual(self.outcome(), 257)

    def test_a_reader_waits_for_the_values_of_a_plain_task(self):
        def handler(t):
            t.publish(stage="waiting")
            t.publish(stage=t.signals("go")[0])

        self.start(self.task("plain", handler))
        self.assertEqual(self.flow.wait("stage", timeout=TIMEOUT), "waiting")
        self.assertRaises(quorate.WaitTimeoutError, self.flow.wait, "stage", "done", timeout=0)
        self.flow.signal("go", "done")
        self.assertEqual(self.flow.wait("stage", "done", timeout=TIMEOUT), "done")
        self.assertRaises(LookupError, self.flow.wait, "other", timeout=TIMEOUT)
        self.assertEqual(self.flow.get("other", 5), 5)

    def test_the_chat_example_streams_each_reply_to_its_sender(self):
        is_read = threading.Event()

        def write(history):
            yield "re: "
            is_read.wait(TIMEOUT)
            yield history[-1]

        with mock.patch.dict("sys.modules", research=mock.Mock(write=write)):
            example = runpy.run_path(str(EXAMPLES / "chat.py"))
        self.app = example["app"]
        self.deploy()
        key = example["chat"].handle(key=self.target)
        first = (event.text for event in example["chat"].send(key.key, "message", "hi").stream() if event.text)
        self.assertEqual([next(first), key.get("stage")], ["re: ", "answering"])
        second = example["chat"].send(key.key, "message", "bye")
        is_read.set()
        self.assertEqual("".join(first), "hi")
        self.assertEqual("".join(event.text for event in second.stream()), "re: bye")
        self.assertEqual([key.state(), key.get("stage")], [["hi", "re: hi", "bye", "re: bye"], "idle"])
