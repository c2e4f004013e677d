"""A replay restores the changes that tools have made to the run's context."""

import asyncio
import copy
import enum
import functools
import io
import random
import re
import threading
from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field, make_dataclass
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest import mock

import agents
import httpx
import pydantic
import scripted
from agents import RunContextWrapper as Run

from quorate import openai_agents
from quorate._steps.tool_state.journal import MAX_WATCHED_MEMBERS

TIMEOUT = 60


@dataclass
class Cart:
    items: list = field(default_factory=list)
    total: int = 0
    other: Any = None

    def add(self, item):
        self.items.append(item)
        self.total += len(item)


class Size(enum.Enum):
    SMALL = 1


@dataclass(frozen=True, slots=True)
class Line:
    name: str
    size: Size = Size.SMALL


class Order(pydantic.BaseModel):
    items: list[Any] = []
    note: str | None = None
    _seen: int = 0


class Plain:
    def __init__(self, *others):
        self.items = []
        self._others = others

    def __eq__(self, other):
        return vars(self) == vars(other)


def add(run: Run, input: str):
    run.context.add(input)


SERVICES = Plain()
NOTES = []
BASKET = []


def fill_basket(item):
    BASKET.append(item)


def read_basket():
    return list(BASKET)


@functools.cache
def pool():
    return []


class Context(scripted.Case):
    def shop(self, script, *tools, create=lambda t: Cart(other=t), read=lambda cart: [cart.items, cart.total], **options):
        async def handler(t):
            context = create(t)
            await openai_agents.run(t, self.agent(*tools), script, context=context, **options)
            await t.sleep("wait", "1h")
            return read(context)

        return self.result(handler)

    def test_kinds_of_context(self):
        def items(context):
            return context["items"] if isinstance(context, dict) else getattr(context, "items", context)

        def put(run: Run, input: str):
            items(run.context).append(Line(self.fetch(input)))

        client = httpx.Client(transport=httpx.MockTransport(print))
        kinds = {
            "dataclass": lambda t: Cart(other=t),
            "pydantic": lambda t: Order(),
            "dict": lambda t: {"items": [], "t": t, "client": client},
            "plain": lambda t: Plain(t, client, threading.Lock()),
            "list": lambda t: [],
        }
        for kind, create in kinds.items():
            with self.subTest(kind):
                result = self.shop(f"put:{kind}|put:jam", put, create=create, read=lambda context: repr(items(context)))
                self.assertEqual((result, self.calls[kind]), (repr([Line(kind), Line("jam")]), 1))

    def test_values_and_edits(self):
        @dataclass
        class Local:
            name: str

        def create(_):
            return {"gone": 1, "list": [3, 1, 2], "set": {1, 2}, "order": Order(), "moved": {"a": 1, "b": 2}, (1, "k"): []}

        def edit(state):
            del state["gone"]
            state["list"].sort()
            state["set"] ^= {2, 3}
            state["order"].note = "gift"
            state["order"]._seen = 2
            state["moved"]["a"] = state["moved"].pop("a")
            state[1, "k"].append(state["order"])
            state["new"] = state["alias"] = [Order(note="n"), Plain(1), Local("x"), Decimal("1.10"), date(2030, 1, 2), b"\xff"]
            state["more"] = [Path("a"), float("inf"), (1, {2}), deque([1], 2), Counter("aab"), defaultdict(list), "\ud800"]
            return state

        def change(run: Run, input: str):
            edit(run.context)

        states = []
        self.shop("change:", change, create=create, read=states.append)
        state = states[-1]
        self.assertEqual(state, edit(create(None)))
        self.assertEqual((list(state["moved"]), state["more"][3].maxlen, state["more"][5]["any"]), (["b", "a"], 2, []))
        self.assertIs(state["new"], state["alias"])
        self.assertIs(state[1, "k"][0], state["order"])

    def test_parallel_tools_that_finish_in_reverse_order(self):
        ended = defaultdict(asyncio.Event)

        async def put(run: Run, input: str):
            run.context.add(input)
            if input != "aaa":
                await ended[input + "a"].wait()
            ended[input].set()

        self.assertEqual(self.shop("put:a put:aa put:aaa", put), [["a", "aa", "aaa"], 6])

    def test_parallel_tools_on_threads(self):
        barrier = threading.Barrier(3, timeout=TIMEOUT)

        def put(run: Run, input: str):
            cart = run.context
            barrier.wait()
            cart.add(input)

        items, total = self.shop("put:tea put:tea put:milk", put)
        self.assertEqual((sorted(items), total), (["milk", "tea", "tea"], 10))

    def test_a_tool_that_waits_beside_finished_ones(self):
        async def put(run: Run, input: str):
            run.context.add(input)
            if input == "wine":
                await run.context.other.ask("ok", f"Is {run.context.total} too much?")

        self.assertEqual(self.shop("put:tea put:wine put:honey", put), [["tea", "wine", "honey"], 12])

    def test_a_failed_try_leaves_no_change(self):
        async def early(run: Run, input: str):
            run.context.add(input)
            self.fetch(input, failures=3)

        def late(run: Run, input: str):
            cart = run.context
            cart.add(self.fetch(input, failures=2 if input == "jam" else 0))

        self.assertEqual(self.shop("early:tea|late:jam late:milk", early, late), [["tea", "milk", "jam"], 10])

    def test_a_change_that_a_thread_may_have_repeated_fails_the_task(self):
        barrier = threading.Barrier(2, timeout=TIMEOUT)

        def put(run: Run, input: str):
            cart = run.context
            if not self.calls[input]:
                barrier.wait()
            cart.add(input)
            if not self.calls[input]:
                barrier.wait()
            self.fetch(input, failures=input == "tea")

        with self.assertRaisesRegex(Exception, "context.items.*async def"):
            self.shop("put:tea put:jam", put, read=lambda cart: list(cart.items))

    def test_hooks_count_once(self):
        ended = asyncio.Event()

        class Hooks(agents.RunHooks):
            async def on_tool_end(self, context, agent, tool, result):
                context.context.total += 100
                ended.set()

        async def put(run: Run, input: str):
            cart = run.context
            if input == "jam":
                await ended.wait()
            cart.add(input)

        self.assertEqual(self.shop("put:tea put:jam", put, hooks=Hooks()), [["tea", "jam"], 206])

    def test_an_agent_tool_that_waits(self):
        async def confirm(run: Run, input: str):
            await run.context.other.ask("ok", "More?")

        inner = self.agent(add, confirm).as_tool("buyer", "")
        self.assertEqual(self.shop("buyer:add:tea>confirm:>add:jam", inner), [["tea", "jam"], 6])
        self.assertEqual(self.calls["model"], 6)

    def test_runs_inside_steps(self):
        agent = self.agent(add)

        async def handler(t):
            cart = Cart()

            async def buy(item):
                await openai_agents.run(t, agent, f"add:{item}", context=cart)

            async def text(item):
                async for _ in openai_agents.run_streamed(t, agent, f"add:{item}", context=cart).stream_events():
                    yield "."

            await t.step("one", buy, "a")
            await t.stream("two", text, "b")
            await t.stream("three", text("c"))
            await t.map("rest", buy, "def")
            await t.sleep("wait", "1h")
            return ["".join(sorted(cart.items)), cart.total]

        self.assertEqual(self.result(handler), ["abcdef", 6])

    def test_concurrent_runs_share_a_context(self):
        async def handler(t):
            cart = Cart()
            await asyncio.gather(*(openai_agents.run(t, self.agent(add), f"add:{x}|add:{x}", context=cart) for x in "abc"))
            before = await t.step("before", lambda: cart.items, identity=None)
            await t.sleep("wait", "1h")
            return ["".join(sorted(cart.items)), cart.total, before == cart.items]

        self.assertEqual(self.result(handler), ["aabbcc", 6, True])

    def test_a_tool_that_runs_again_keeps_its_place_among_other_runs(self):
        async def put(run: Run, input: str):
            run.context.add(self.fetch(input, failures=input == "a"))

        async def handler(t):
            cart = Cart()
            scripts = "put:a", "put:b|put:c|put:d"
            await asyncio.gather(*(openai_agents.run(t, self.agent(put), script, context=cart) for script in scripts))
            await t.step("note", str, cart)  # fails in a replay with another argument
            await t.sleep("wait", "1h")
            return [sorted(cart.items), cart.total]

        self.assertEqual(self.result(handler), [list("abcd"), 4])

    def test_concurrent_contexts_share_a_member(self):
        barrier = asyncio.Barrier(3)

        async def put(run: Run, input: str):
            await barrier.wait()
            run.context["cart"].add(input)
            await barrier.wait()

        async def handler(t):
            cart = Cart()

            async def buy():
                await asyncio.gather(*(openai_agents.run(t, self.agent(put), f"put:{x}", context={"cart": cart}) for x in "abc"))

            await t.step("buy", buy)
            await t.sleep("wait", "1h")
            return [sorted(cart.items), cart.total]

        self.assertEqual(self.result(handler), [list("abc"), 3])

    def test_captured_variables(self):
        async def branch(t, item):
            items = []
            count = 0

            async def put(input: str):
                nonlocal count
                items.append(input)
                count += 1

            await openai_agents.run(t, self.agent(put), f"put:{item} put:jam|put:milk")
            await t.sleep(item, "1h")
            return [items, count]

        async def handler(t):
            return await asyncio.gather(branch(t, "tea"), branch(t, "wine"))

        self.assertEqual(self.result(handler), [[[item, "jam", "milk"], 3] for item in ("tea", "wine")])

    def test_an_object_that_outlives_the_handler_changes_once(self):
        cart = Cart()
        self.assertEqual(self.shop("add:tea|add:jam", add, create=lambda _: cart), [["tea", "jam"], 6])

    def test_objects_that_tasks_share_are_not_saved(self):
        async def handler(t):
            connections = pool()

            def put(run: Run, input: str):
                connections.append("secret")
                run.context.other.append("secret")
                run.context.add(input)

            cart = Cart(other=SERVICES.items)
            await openai_agents.run(t, self.agent(put), "put:tea", context=cart)
            await t.sleep("wait", "1h")
            return cart.items

        run = self.start(handler)
        self.assertEqual(run.result(), ["tea"])
        self.assertNotIn("secret", str(run.steps))

    def test_a_change_to_a_global_or_a_library_object_gets_a_warning(self):
        def note(run: Run, input: str):
            NOTES.append(input)
            run.context.other.write(input)

        async def handler(t):
            await openai_agents.run(t, self.agent(note), "note:tea", context=Cart(other=io.StringIO()))
            return NOTES

        with self.assertLogs("quorate", "WARNING") as logs:
            self.result(handler)
        self.assertRegex(str(logs.output), "NOTES.*all tasks.*context.other.*StringIO")

    def test_a_change_to_a_global_through_functions_gets_a_warning(self):
        def put(input: str):
            fill_basket(input)

        async def handler(t):
            await openai_agents.run(t, self.agent(put), "put:tea")
            return read_basket()

        with self.assertLogs("quorate", "WARNING") as logs:
            self.result(handler)
        self.assertRegex(str(logs.output), "BASKET.*all tasks")

    def test_patterns_and_exceptions_are_restored(self):
        def check(run: Run, input: str):
            run.context.other = re.compile("a", re.IGNORECASE)
            run.context.items += [KeyError("tea"), OSError(2, "gone"), httpx.ConnectError("down")]

        result = self.shop("check:", check, read=lambda cart: [cart.other.findall("A"), *map(str, cart.items)])
        self.assertEqual(result, [["A"], "'tea'", "[Errno 2] gone", "down"])

    def test_an_unsaved_value_may_be_a_key_and_may_be_copied(self):
        key = object()

        def note(run: Run, input: str):
            run.context.other.setdefault(key, Cart(other={object()})).add(input)
            run.context.add(input)

        items = self.shop("note:a|note:b", note, create=lambda _: Cart(other={}), read=lambda cart: copy.deepcopy(cart).items)
        self.assertEqual(items, ["a", "b"])

    def test_a_background_task_fails_only_the_use_of_its_result(self):
        async def start(run: Run, input: str):
            run.context.items.append(asyncio.create_task(asyncio.sleep(0, "sent")))

        def handler_with(read):
            async def handler(t):
                await openai_agents.run(t, self.agent(start), "start:", context=(cart := Cart()))
                results = await asyncio.gather(*cart.items)
                cart.items[0].cancel()
                await t.sleep("wait", "1h")
                return read(results)

            return handler

        self.assertEqual(self.result(handler_with(len)), 1)
        with self.assertRaisesRegex(Exception, "context.items.*Task is not data"):
            self.result(handler_with(lambda results: results[0]))

    def test_lazy_helpers_are_created_again(self):
        class Helpers:
            api = _word = None

            @functools.cached_property
            def digit(self):
                return random.Random()

            def use(self):
                self._word = self._word or random.Random()
                self.api = self.api or Api()
                return self._word.choice("a") + self.digit.choice("1") + str(self.api.lock.locked())

        class Api:
            def __init__(self):
                self.key = "secret"
                self.lock = threading.Lock()

        def use(run: Run, input: str):
            return run.context.use()

        async def handler(t):
            await openai_agents.run(t, self.agent(use), "use:", context=(helpers := Helpers()))
            await t.sleep("wait", "1h")
            return helpers.use()

        run = self.start(handler)
        self.assertEqual(run.result(), "a1False")
        self.assertNotIn("secret", str(run.steps))

    def test_a_reloaded_list_gets_no_item_twice(self):
        database = []

        async def put(run: Run, input: str):
            database.append(input)
            run.context.items.append(input)

        self.assertEqual(self.shop("put:a put:b|put:a", put, create=lambda _: Cart([*database])), [list("aba"), 0])

    def test_a_change_may_be_larger_than_a_step(self):
        def load(run: Run, input: str):
            run.context.other = input * (2 << 20)

        self.assertEqual(self.shop("load:x", load, read=lambda cart: len(cart.other)), 2 << 20)

    @mock.patch("quorate._steps.tool_state.journal.MAX_SAVED_BYTES", 1 << 20)
    def test_a_value_that_cannot_be_saved_fails_only_its_use(self):
        def cache(run: Run, input: str):
            run.context.other = run.context.other or (object() if input == "object" else "x" * (2 << 20))
            run.context.add("tea")

        for kind, remedy in ("object", "store a dataclass"), ("large", "t.file"):
            with self.subTest(kind):
                with self.assertLogs("quorate", "WARNING"):
                    self.assertEqual(self.shop(f"cache:{kind}|cache:{kind}", cache, create=lambda _: Cart()), [["tea", "tea"], 6])
                with self.assertRaisesRegex(Exception, f"context.other.*{remedy}"):
                    self.shop(f"cache:{kind}", cache, create=lambda _: Cart(), read=lambda cart: [cart.other])

    @mock.patch("quorate._steps.tool_state.journal.MAX_SAVED_BYTES", 1 << 20)
    def test_a_large_context(self):
        def fill(run: Run, input: str):
            run.context.other.update(dict.fromkeys(run.context.other, input))
            run.context.add(input)

        def create(_):
            return Cart(other=dict.fromkeys(range(MAX_WATCHED_MEMBERS + 1)))

        self.assertEqual(self.shop("fill:tea|add:jam", fill, add, create=create), [["tea", "jam"], 6])
        with self.assertRaisesRegex(Exception, "context.other.*t.file"):
            self.shop("fill:tea", fill, create=create, read=lambda cart: cart.other[0])

    def deploy(self, **fields):
        """Resumes a run with a context that has these fields instead of those of Cart."""
        contexts = [Cart]

        async def handler(t):
            await openai_agents.run(t, self.agent(add), "add:tea", context=(context := contexts[-1]()))
            await t.signal("go")
            return context

        run = self.start(handler)
        contexts.append(lambda: make_dataclass("Cart", fields, slots="other" not in fields)(**copy.deepcopy(fields)))
        return run.signal("go").resume(self.declare(handler)[0])

    def test_a_deploy_may_drop_a_changed_field(self):
        self.assertEqual(self.deploy(total=0).result(), {"total": 3})
        self.assertEqual(self.deploy(items=[]).result(), {"items": ["tea"]})

    def test_a_deploy_that_renames_or_moves_a_changed_field_fails(self):
        for fields in {"lines": [], "total": 0}, {"items": [], "sum": 0, "other": None}, {"total": 0, "other": Order()}:
            with self.subTest(fields):
                self.assertRegex(str(self.deploy(**fields).error), "step_differs.*context.*keep that field")
