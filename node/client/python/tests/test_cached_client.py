"""A client from t.proxy keeps working in the tasks that begin after its own has ended."""

import copy
import unittest
from concurrent.futures import ThreadPoolExecutor

import quorate
from quorate import testing
from quorate._core.caller import Source, origin, origin_source
from quorate._proxy.calls import Route, attempt_of


def route_of(t: quorate.Context) -> Route:
    """Does what t.proxy(...).http_client() does, without httpx."""
    route = t.proxy("model")._route
    t._attempt.proxy_clients.add(route.path)
    return route


class CachedClient(unittest.TestCase):
    def test_a_later_task_pays_although_it_has_created_a_client_too(self) -> None:
        app = quorate.App()
        cache: dict[str, Route] = {}

        @app.task("ask:model")
        def handler(t: quorate.Context) -> bool:
            route = cache.setdefault("model", route_of(t))
            with ThreadPoolExecutor(1) as pool:
                caller = pool.submit(lambda: route.caller(origin(), origin_source())).result()
            return attempt_of(caller) is t._attempt

        self.assertEqual([testing.run(app, handler).result() for _ in range(2)], [True, True])

    def test_a_thread_of_another_running_task_is_named_to_the_proxy(self) -> None:
        app = quorate.App()

        @app.task("ask:model")
        def handler(t: quorate.Context) -> list[bool]:
            route = route_of(t)
            owner = t._attempt
            owner.lease["ledger_format"] = 8
            other = copy.copy(owner)
            other.proxy_clients = set()
            found = [route.possible_caller(caller, Source.THREAD) for caller in (owner, other)]
            other.proxy_clients.add(route.path)  # a consumer's starter, which has its own client
            return [found[0] is None, found[1] is other, route.possible_caller(other, Source.THREAD) is None]

        self.assertEqual(testing.run(app, handler).result(), [True, True, True])

    def test_another_running_task_pays_if_the_nodes_cannot_check_both_classes(self) -> None:
        app = quorate.App()

        @app.task("ask:model")
        def handler(t: quorate.Context) -> bool:
            route = route_of(t)
            t._attempt.lease["ledger_format"] = 7
            other = copy.copy(t._attempt)
            return route.caller(other, Source.CONTEXT) is other

        self.assertTrue(testing.run(app, handler).result())
