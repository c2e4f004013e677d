"""The stored error of a handler that raises an ExceptionGroup, as a TaskGroup or an MCP client does."""

import logging
import unittest
from unittest import mock

import quorate
from quorate import testing


class ErrorGroups(unittest.TestCase):
    def error_of(self, error: Exception) -> str:
        self.enterContext(mock.patch.object(logging.getLogger("quorate"), "disabled", True))
        app = quorate.App()

        @app.task("refund:order", retries=0)
        def handler(t: quorate.Context) -> None:
            raise error

        return testing.run(app, handler).error

    def test_a_group_of_one_is_described_by_its_error(self) -> None:
        group = ExceptionGroup("outer", [ExceptionGroup("inner", [ValueError("no such order")])])
        self.assertEqual(self.error_of(group), self.error_of(ValueError("no such order")))

    def test_a_group_of_two_keeps_its_description(self) -> None:
        self.assertIn("ExceptionGroup: both (2 sub-exceptions)", self.error_of(ExceptionGroup("both", [KeyError(), OSError()])))
