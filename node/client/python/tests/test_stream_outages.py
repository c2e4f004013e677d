"""A stream that fails after its first text. The tests need no cluster."""

import socket
from collections.abc import Callable, Iterator
from urllib.error import HTTPError, URLError

import test_outage_options
from test_outage_errors import caused
from test_outage_options import OUTAGE, BusyError

PAID = 6


def response(status: int, **headers: str) -> HTTPError:
    return HTTPError("", status, "failed", headers, None)


class AfterText(test_outage_options.Case):
    def outcome(self, error: Callable[[], Exception]) -> tuple[str, int]:
        """Returns the task's text or state, and the number of calls."""

        def answer() -> Iterator[str]:
            yield "Searching... "
            self.fail_with(error())
            yield "found"

        self.use(outage_wait="10m", is_outage=lambda error: isinstance(error, BusyError) or None)
        run = self.start(lambda t: t.stream("answer", answer))
        return run.result() if run.state == "completed" else run.state, self.calls["call"]

    def test_an_outage_is_waited_out(self) -> None:
        errors = {
            "503": lambda: response(503),
            "429": lambda: response(429, **{"Retry-After": "9"}),
            "refused": lambda: caused(URLError("refused"), ConnectionRefusedError()),
            "wrapped": lambda: caused(ConnectionError(), ConnectionRefusedError()),
            "unresolved": socket.gaierror,
            "database": lambda: type("OperationalError", (Exception,), {"__module__": "psycopg"})(),
            "is_outage": BusyError,
            "group": lambda: ExceptionGroup("both", [response(503), ConnectionRefusedError()]),
        }
        for name, error in errors.items():
            with self.subTest(name):
                self.assertEqual(self.outcome(error), ("Searching... found", OUTAGE + 1))

    def test_a_timeout_or_a_cut_is_paid(self) -> None:
        errors = {
            "reset": ConnectionResetError,
            "timeout": lambda: TimeoutError(110, "timed out"),
            "is_outage and a cut": lambda: caused(BusyError(), ConnectionResetError()),
            "is_outage and a timeout": lambda: caused(BusyError(), TimeoutError()),
            "group": lambda: ExceptionGroup("both", [response(503), ConnectionResetError()]),
            "404": lambda: response(404),
        }
        for name, error in errors.items():
            with self.subTest(name):
                self.assertEqual(self.outcome(error), ("failed", PAID))
