"""The order in which outcomes are delivered."""

import threading
import unittest.mock

from quorate._steps.order import Order


class Turns(unittest.IsolatedAsyncioTestCase):
    async def test_a_turn_ends_without_a_foreign_loop(self):
        known = {name: {"state": "done", "seq": seq} for seq, name in enumerate("ab", 1)}
        order, names = Order(threading.RLock(), known, lambda _: False), unittest.mock.Mock(next_saved=lambda: None)
        for name in known:
            frame = unittest.mock.Mock(names=names, steps=[name])
            order.enter(frame, False)
            self.assertIsNone(order.request(frame))
            order.leave(frame, None)
            self.assertFalse(order._queues)
