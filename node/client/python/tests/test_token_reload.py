"""Reloading the token of a saved login."""

import os
import unittest
from typing import Any
from unittest import mock

from quorate._core import config as _config


def logins(name: str, token: str) -> dict[str, Any]:
    return {"last": name, "clusters": {name: {"api": ["http://node.test:7700"], "token": token}}}


class TokenReloadTest(unittest.TestCase):
    def test_another_cluster_at_the_same_address_is_ignored(self) -> None:
        for api in (None, "node.test:7700"):
            with self.subTest(api), mock.patch.dict(os.environ, clear=True), mock.patch.object(_config, "_read_logins") as read:
                read.return_value = logins("shop", "old")
                settings = _config.resolve(api, None, None, None)
                for name, want in (("shop", "new"), ("bank", "")):
                    read.return_value = logins(name, "new")
                    self.assertEqual(_config.reload_token(settings), want)
