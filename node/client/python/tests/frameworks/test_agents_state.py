"""With tool_state, a replay restores the tools' changes to that object, and to nothing else."""

import asyncio
import functools
import itertools
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, make_dataclass
from typing import Any
from unittest import mock

import agents
import pydantic
import scripted
import state_programs
from agents import RunContextWrapper as Run

from quorate import AsyncContext, Context, openai_agents
from quorate._steps.tool_state import journal as _agents_journal


@dataclass
class Cart:
    items: list[Any] = field(default_factory=list)
    total: int = 0
    other: Any = None

    def add(self, input: str) -> None:
        self.items.append(input)
        self.total += len(input)


class Order(pydantic.BaseModel):
    status: str = "new"
    note: str = ""


class Restoring(scripted.Case):
    def test_tools_of_any_form(self) -> None:
        for form in state_programs.FORMS:

            async def handler(t: AsyncContext, _: None, form: str = form) -> list[str]:
                return await state_programs.fill_cart(t, form, self.fetch)

            with self.subTest(form):
                self.calls.clear()
                self.assertEqual((self.result(handler), self.calls), (["jam", "milk", "tea"], {"jam": 1, "milk": 1, "tea": 1}))

    def test_a_threads_change_while_a_sibling_starts(self) -> None:
        """The mock makes the first tool's change, at the moment when the journal has just compared the state."""
        both_run = threading.Barrier(2)
        unobserved = _agents_journal.Journal._unobserved

        @contextmanager
        def change_after_comparison(journal: Any) -> Iterator[None]:
            with unobserved(journal):
                running = len(journal._running)
                yield
                if (running, len(journal._running)) == (1, 2):
                    journal._context["cart"].append("tea")

        def add(input: str) -> None:
            both_run.wait(60)

        async def handler(t: AsyncContext) -> list[str]:
            state: dict[str, Any] = {"cart": []}
            await openai_agents.run(t, self.agent(add), "add:tea add:jam", tool_state=state)
            await t.ask("ok", "Pay?")
            return state["cart"]

        with mock.patch.object(_agents_journal.Journal, "_unobserved", change_after_comparison):
            self.assertEqual(self.result(handler), ["tea"])

    def test_a_change_to_an_object_that_a_concurrent_run_has_added(self) -> None:
        async def handler(t: AsyncContext) -> dict[str, list[str]]:
            orders: dict[str, list[str]] = {}
            looking = asyncio.Event()
            opened = asyncio.Event()

            async def open_order(input: str) -> None:
                await looking.wait()
                orders[input] = []

            async def look(input: str) -> None:
                looking.set()
                await opened.wait()

            async def pack(input: str) -> None:
                orders["o1"].append(input)

            async def sell() -> None:
                await openai_agents.run(t, self.agent(open_order, name="sales"), "open_order:o1", tool_state={"orders": orders})
                opened.set()

            stock = self.agent(self.agent(look, pack, name="packer").as_tool("packer", "packs"), name="stock")
            await asyncio.gather(sell(), openai_agents.run(t, stock, "packer:look:o1>pack:tea", tool_state={"orders": orders}))
            await t.ask("ok", "Ship?")
            return orders

        self.assertEqual(self.result(handler), {"o1": ["tea"]})

    def test_an_empty_list_in_a_plain_handler(self) -> None:
        def handler(t: Context) -> list[str]:
            state: dict[str, Any] = {"cart": []}
            openai_agents.run_sync(t, self.agent(state_programs.factory(state, str)), "add:tea", tool_state=state["cart"])
            t.sleep("wait", "1h")
            return state["cart"]

        self.assertEqual(self.result(handler), ["tea"])

    def test_a_value_that_cannot_be_restored_is_refused(self) -> None:
        for value in 0, "", frozenset(), len, threading.Lock():

            async def handler(t: AsyncContext, _: None, value: object = value) -> None:
                await openai_agents.run(t, self.agent(), "hi", tool_state=value)

            run = self.start(handler)
            self.assertRegex(str(run.error), f"tool_state has the type {type(value).__name__}.*pass {{}}")
            self.assertEqual((run.attempts, self.calls["model"]), (1, 0))

    def test_a_cached_token_is_not_saved(self) -> None:
        logins = itertools.count()

        async def handler(t: AsyncContext) -> list[Any]:
            cart = Cart()
            context: dict[str, str] = {}
            token = None

            def add(run: Run[Any], input: str) -> None:
                nonlocal token
                token = token or f"secret{next(logins)}"
                run.context.setdefault("token", token)
                cart.add(input)

            await openai_agents.run(t, self.agent(add), "add:tea", context=context, tool_state=cart)
            await t.sleep("wait", "1h")
            return [cart.items, context, token]

        run = self.start(handler)
        self.assertEqual(run.result(), [["tea"], {}, None])
        self.assertNotIn("secret", str(run.steps))

    def test_handoffs_and_nested_runs_inherit_the_state(self) -> None:
        async def handler(t: AsyncContext) -> list[Any]:
            cart = Cart()
            context: list[str] = []

            async def confirm(run: Run[Any], input: str) -> None:
                await t.ask("ok", "More?")

            async def login(run: Run[Any], input: str) -> None:
                run.context.append("secret")

            async def delegate(input: str) -> None:
                await openai_agents.run(t, buyer, input, context=context)

            buyer = self.agent(state_programs.inner_helper({"cart": cart.items}, self.fetch), confirm, login, name="buyer")
            triage = self.agent(buyer.as_tool("inner", ""), delegate, handoffs=[buyer])
            script = "inner:add:a>login:>confirm:|delegate:add:b>login:>confirm:|transfer_to_buyer:|add:c"
            await openai_agents.run(t, triage, script, context=context, tool_state=cart)
            await t.sleep("wait", "1h")
            return cart.items

        run = self.start(handler)
        while run.waiting_for:
            run.answer(run.waiting_for[0], "yes").resume()
        self.assertEqual((run.result(), [self.calls[item] for item in "abc"]), (list("abc"), [1, 1, 1]))
        self.assertNotIn("secret", str(run.steps))

    def test_runs_inside_steps_that_get_the_state_as_an_argument(self) -> None:
        async def handler(t: AsyncContext) -> list[Any]:
            async def buy(cart: Cart, script: str) -> None:
                await openai_agents.run(t, self.agent(cart.add), script, tool_state=cart)

            async def text(cart: Cart, script: str) -> Any:
                async for _ in openai_agents.run_streamed(t, self.agent(cart.add), script, tool_state=cart).stream_events():
                    yield "."

            cart = Cart()
            await t.step("none", buy, cart, "hello")
            cart.add("a")
            await t.step("one", buy, cart, "add:b")
            cart.add("c")
            await t.stream("two", text, cart, "add:d")
            await t.map("rest", functools.partial(buy, cart), ["hello", "add:e", "add:f"])
            cart.add("g")
            await buy(cart, "add:h")
            await t.sleep("wait", "1h")
            return ["".join(sorted(cart.items)), cart.total]

        with self.assertNoLogs("quorate", "WARNING"):
            self.assertEqual(self.result(handler), ["abcdefgh", 8])

    def test_a_step_that_only_captures_the_state_gets_a_warning(self) -> None:
        async def handler(t: AsyncContext) -> None:
            async def buy() -> None:
                await openai_agents.run(t, self.agent(cart.add), "add:tea|add:jam", tool_state=cart)

            cart = Cart()
            await t.step("buy", buy, identity=None)

        with self.assertLogs("quorate", "WARNING") as logs:
            self.result(handler)
        self.assertEqual(len(logs.output), 1)
        self.assertRegex(logs.output[0], "inside step 'buy'.*pass it as an argument")

    def test_read_only_data_is_not_compared_at_each_await(self) -> None:
        def comparisons(awaits: int) -> int:
            async def handler(t: AsyncContext) -> list[Any]:
                async def add(input: str) -> None:
                    for _ in range(awaits):
                        await asyncio.sleep(0)
                    cart.add(input)

                cart = Cart(other=[[0.5, float(row)] for row in range(1000)])
                await openai_agents.run(t, self.agent(add), "add:tea", tool_state=cart)
                await t.sleep("wait", "1h")
                return cart.items

            snapshot = _agents_journal.Snapshot
            with mock.patch.object(snapshot, "is_current", autospec=True, side_effect=snapshot.is_current) as compare:
                self.assertEqual(self.result(handler), ["tea"])
            return compare.call_count

        self.assertEqual(comparisons(100), comparisons(0))


class Inspection(scripted.Case):
    """Python reports each access to a frame or to a function's code to audit hooks. A trap reports reads of a closure."""

    def inspections(self, is_named: bool) -> set[str]:
        found = set()
        is_active = True
        helpers = "inspect", "dis", "traceback", "quorate._introspection"  # an access counts for their caller

        def note(event: str) -> None:
            nonlocal is_active
            if is_active:
                is_active = False  # the walk raises audit events itself
                frame: Any = sys._getframe(2)
                while frame and frame.f_globals.get("__name__", "").startswith(helpers):
                    frame = frame.f_back
                module = frame.f_globals.get("__name__", "") if frame else ""
                if module.startswith(("quorate._adapters", "quorate._steps.tool_state", "quorate.openai_agents")):
                    found.add(event)
                is_active = True

        class Trap:
            """Only a search of a closure finds it."""

            def __getattribute__(self, name: str) -> Any:
                found.add("closure")
                return object.__getattribute__(self, name)

        async def handler(t: AsyncContext) -> list[Any]:
            cart = Cart()
            trap = Trap()

            def add(input: str) -> None:
                cart.add(input if trap else "")

            async def buy(cart: Cart) -> None:
                tools = add, self.agent(add).as_tool("inner", "")
                options = {"tool_state": cart} if is_named and trap else {}
                await openai_agents.run(t, self.agent(*tools), "add:tea|inner:add:jam", **options)

            await t.step("buy", buy, cart, identity=None)
            await buy(cart)
            await t.sleep("wait", "1h")
            return cart.items

        audited = "object.__getattr__", "sys._getframe", "sys._current_frames", "gc.get_referents", "gc.get_referrers"
        sys.addaudithook(lambda event, _: note(event) if event in audited else None)
        try:
            self.assertEqual(self.result(handler), ["tea", "jam"] * 2)
        finally:
            audited = ()  # a hook cannot be removed
        return found

    def test_no_closure_or_frame_is_read(self) -> None:
        self.assertLessEqual({"closure", "sys._getframe", "object.__getattr__"}, self.inspections(is_named=False))
        self.assertEqual(self.inspections(is_named=True), set())


class Reloading(scripted.Case):
    def resume(self, handler: Callable[..., Any], change: Callable[[], object]) -> Any:
        run = self.start(handler)
        self.assertEqual(run.waiting_for, ["go#1"], run.error)
        change()
        return run.signal("go").resume()

    def edit(self, before: Any, after: Any, change: Callable[[Any], object]) -> Any:
        """before and after create the state, in the first run and in the replay."""
        loaders = [before]

        async def handler(t: AsyncContext) -> Any:
            def edit(input: str) -> None:
                change(state)

            state = loaders[-1]()
            await openai_agents.run(t, self.agent(edit), "edit:", tool_state=state)
            await t.signal("go")
            return state

        return self.resume(handler, lambda: loaders.append(after))

    def test_a_changed_field_that_starts_differently_stops_the_task(self) -> None:
        cases: dict[str, Any] = {
            "tool_state.status": (Order, lambda: Order(status="cancelled"), lambda order: setattr(order, "status", "accepted")),
            "tool_state.items": (lambda: Cart([{"id": 1}]), lambda: Cart([{"id": 2}]), lambda cart: cart.items.append("tea")),
            "tool_state.tags": (lambda: {"tags": {1}}, lambda: {"tags": {2}}, lambda state: state["tags"].add(3)),
            "tool_state.new": (dict, lambda: {"new": 2}, lambda state: state.update(new=1)),
            "tool_state.old": (lambda: {"old": 1}, lambda: {"old": 2}, lambda state: state.pop("old")),
        }
        for name, case in cases.items():
            with self.subTest(name):
                self.assertRegex(str(self.edit(*case).error), f"step_differs.*changed {name},.*load that data in a step")

    def test_other_fields_may_differ(self) -> None:
        run = self.edit(Order, lambda: Order(note="later"), lambda order: setattr(order, "status", "accepted"))
        self.assertEqual(run.result(), {"status": "accepted", "note": "later"})

    def test_a_changed_field_may_have_a_back_reference_and_a_class_with_new_fields(self) -> None:
        def create(cls: Any, time: int) -> dict[str, Any]:
            state: dict[str, Any] = {"time": time}
            state["cart"] = cls(other=state)
            return state

        def replace(state: dict[str, Any]) -> None:
            state["cart"].add("tea")
            state["cart"] = "paid"

        newer = make_dataclass("Cart", [("count", int, 1), ("notes", list, field(default_factory=list))], bases=(Cart,))
        run = self.edit(lambda: create(Cart, 1), lambda: create(newer, 2), replace)
        self.assertEqual(run.result(), {"time": 2, "cart": "paid"})

    def test_a_reload_between_runs_or_before_a_step_stops_the_task(self) -> None:
        for in_step in False, True:
            store = {"total": 0}

            async def handler(t: AsyncContext, _: None, store: Any = store, in_step: bool = in_step) -> None:
                async def buy(cart: Cart, script: str) -> None:
                    await openai_agents.run(t, self.agent(cart.add), script, tool_state=cart)

                cart = Cart()
                if not in_step:
                    await buy(cart, "add:tea")
                cart.total = store["total"]
                await (t.step("buy", buy, cart, "add:jam", identity=None) if in_step else buy(cart, "add:jam"))
                await t.signal("go")

            run = self.resume(handler, functools.partial(store.update, total=9))
            self.assertRegex(str(run.error), "step_differs.*tool_state.total", in_step)

    def test_concurrency_and_the_handlers_own_changes_raise_no_alarm(self) -> None:
        class Hooks(agents.RunHooks[Any]):
            async def on_tool_end(self, context: Any, *_: object) -> None:
                context.context.total += 100

        async def handler(t: AsyncContext) -> list[Any]:
            async def put(input: str) -> None:
                cart.add(input)
                if input == "b":
                    await t.ask("ok", "More?")

            async def buy(script: str) -> None:
                await openai_agents.run(t, self.agent(put), script, context=cart, tool_state=cart, hooks=Hooks())

            async def branch(item: str) -> None:
                await t.step(item, str)
                cart.total += 1000
                await buy(f"put:{item}|put:{item}")

            cart = Cart()
            await buy("put:a put:b put:c")
            cart.add("d")
            await buy("put:e")
            await asyncio.gather(*map(branch, "fg"))
            cart.add("h")
            await buy("put:i")
            await t.sleep("wait", "1h")
            return ["".join(sorted(cart.items)), cart.total]

        self.assertEqual(self.result(handler), ["abcdeffgghi", 2911])

    def test_a_state_that_outlives_the_handler_changes_once(self) -> None:
        carts = [Cart()]

        async def handler(t: AsyncContext) -> list[Any]:
            await openai_agents.run(t, self.agent(carts[-1].add), "add:tea|add:jam", tool_state=carts[-1])
            await t.signal("go")
            return carts[-1].items

        self.assertEqual(self.resume(handler, lambda: carts.append(Cart())).result(), ["tea", "jam"])
        self.assertEqual(carts[0].items, ["tea", "jam"])


class Deploys(scripted.Case):
    def deploy(self, before: str, after: str) -> Any:
        """Each argument has the words of the options that get the cart."""

        def version(options: str) -> Callable[..., Any]:
            async def handler(t: AsyncContext) -> list[Any]:
                def add(input: str) -> None:
                    cart.add(input)

                cart = Cart()
                await openai_agents.run(t, self.agent(add), "add:tea", **dict.fromkeys(options.split(), cart))
                await t.signal("go")
                return cart.items

            return handler

        return self.start(version(before)).signal("go").resume(self.declare(version(after))[0])

    def test_a_context_may_become_the_state_and_back(self) -> None:
        self.assertEqual(self.deploy("context", "context tool_state").result(), ["tea"])
        self.assertEqual(self.deploy("context tool_state", "context").result(), ["tea"])

    def test_other_saved_changes_stop_the_task(self) -> None:
        self.assertRegex(str(self.deploy("", "tool_state").error), "step_differs.*captured variable cart.*new target")
        self.assertRegex(str(self.deploy("tool_state", "").error), "step_differs.*pass tool_state as before")
