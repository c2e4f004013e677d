"""Hooks around attempts and steps. They need no cluster."""

import contextvars
from contextlib import contextmanager, suppress

import test_runner

import quorate

path = contextvars.ContextVar("path", default="")


class Recorder(quorate.Middleware):
    def __init__(self, label=""):
        self.label = label
        self.ended = []
        self.open = 0

    def attempt(self, info):
        return self.record("attempt", info.attempt)

    def step(self, info):
        return self.record(info.name, info.kind, "replayed" if info.replayed else info.try_number)

    @contextmanager
    def record(self, *event):
        token = path.set(f"{path.get()} {self.label}{event[0]}")
        self.open += 1
        try:
            yield
            self.ended.append(event)
        except BaseException as error:  # swallowed, which must have no effect
            self.ended.append((*event, type(error)))
        finally:
            self.open -= 1
            path.reset(token)


class Hooks(test_runner.Case):
    def use(self, *middleware):
        self.app = quorate.App("https://node.invalid", middleware=middleware)

    def test_a_function_runs_inside_the_hooks(self):
        async def read():
            return path.get()

        def plain(t):
            return [t.step("x", path.get), t.step("y", read), t.step("z", path.get, timeout=60)]

        async def awaiting(t):
            return [await t.step("x", path.get), await t.step("y", read), await t.step("z", path.get, timeout=60)]

        self.use(Recorder("a:"), quorate.Middleware(), Recorder("b:"))
        for handler in plain, awaiting:
            self.assertEqual(self.start(handler).result(), [f" a:attempt b:attempt a:{name} b:{name}" for name in "xyz"])

    def test_tries_replays_and_suspensions(self):
        async def handler(t):
            with suppress(quorate.StepError):
                await t.step("bad", int, "x", retries=1)
            await t.map("read", str, [1])
            await t.stream("say", lambda: "hi")
            await t.file("copy", b"hi")
            await t.sleep("nap", "1h")

        self.use(recorder := Recorder())
        self.start(handler).result()
        steps = [("read/0", "value"), ("say", "value"), ("copy", "file")]
        ran = [event for event in recorder.ended if event[0] != "attempt" and "replayed" not in event]
        failed = [("bad", "value", number, ValueError) for number in (1, 2)]
        self.assertEqual(ran, [*failed, *((*step, 1) for step in steps)])
        replayed = [("bad", "value", "replayed", quorate.StepError), *((*s, "replayed") for s in steps)]
        self.assertEqual(recorder.ended[-6:], [("attempt", 1, quorate.Suspended), *replayed, ("attempt", 1)])
        self.assertEqual(recorder.open, 0)

    def test_a_failing_hook_repeats_no_work(self):
        class Broken(quorate.Middleware):
            @contextmanager
            def step(self, info):
                if not info.replayed:
                    yield
                raise KeyError

        self.use(Broken())
        with self.assertLogs("quorate", "ERROR"):
            self.assertEqual(self.start(lambda t: t.step("pay", self.echo, "paid")).result(), "paid")
        self.assertEqual(self.calls, {"paid": 1})

    def test_a_hook_cannot_refuse_an_attempt(self):
        class Refusing(quorate.Middleware):
            def attempt(self, info):
                raise quorate.PermanentError

        self.use(recorder := Recorder(), Refusing())
        with self.assertLogs("quorate", "ERROR"):
            self.assertEqual(self.start(lambda t: self.echo("ran")).result(), "ran")
        self.assertEqual(recorder.ended, [("attempt", 1)])

    def test_a_class_is_not_a_middleware(self):
        self.assertRaisesRegex(TypeError, "instances", self.use, Recorder)
