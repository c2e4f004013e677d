"""Checks the proxy variables against the table that all SDKs share. It opens no connection."""

import asyncio
import json
import threading
import time
import unittest
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

from quorate._transport.dial import DIRECT_GRACE_SECONDS, ConnectError, Dialer, Target
from quorate._transport.forward_proxy import ForwardProxy, proxy_for

TABLE = Path(__file__).resolve().parents[2] / "internal/netdial/testdata/variables.json"


class Variables(unittest.TestCase):
    def test_table(self) -> None:
        for row in json.loads(TABLE.read_text(encoding="utf-8")):
            with self.subTest(row["name"]):
                node = urlsplit(row["url"])
                want = None
                if "variable" in row:
                    proxy = urlsplit("//" + row["proxy"])
                    settings = row.get("secure", False), row.get("authorization", "")
                    want = ForwardProxy(row["variable"], proxy.hostname or "", proxy.port or 0, *settings)
                self.assertEqual(proxy_for(row["env"], node.scheme == "https", node.hostname, node.port), want)


class Routes(unittest.TestCase):
    def test_proxy_is_skipped_until_direct_connections_keep_failing(self) -> None:
        dialer = Dialer(mock.Mock())
        proxy = ForwardProxy("http_proxy", "192.0.2.1", 3128)
        opened = mock.AsyncMock(side_effect=[(mock.Mock(), mock.Mock()), ConnectionRefusedError()])
        open_connection = asyncio.open_connection

        def open_on_this_thread(*arguments, **options):
            """The SDK's I/O thread may still connect for an earlier test."""
            is_own = threading.current_thread() is threading.main_thread()
            return (opened if is_own else open_connection)(*arguments, **options)

        def connect() -> None:
            asyncio.run(dialer.connect(Target(False, "192.0.2.2", 7700), proxy))

        with mock.patch("asyncio.open_connection", open_on_this_thread):
            connect()
            self.assertRaises(ConnectError, connect)
        self.assertEqual([call.args[1] for call in opened.call_args_list], [7700, 7700])
        self.assertTrue(dialer.is_direct(proxy))
        with mock.patch("time.monotonic", return_value=time.monotonic() + DIRECT_GRACE_SECONDS):
            self.assertFalse(dialer.is_direct(proxy))
            dialer.responded()
            self.assertTrue(dialer.is_direct(proxy))
