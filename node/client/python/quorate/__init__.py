"""Submit and perform tasks on a Quorate cluster.

    app = quorate.App()  # uses QUORATE_* or the saved login

    @app.task("greet:person")
    def greet(t: quorate.Context, name: str) -> str:
        return f"Hello, {name}!"

    app.run()                       # in a worker
    greet.submit("Ada").result()    # in any program

`quorate help sdks` is the manual. Connection failures and failed attempts go to the logger "quorate".
"""

from ._app import App
from ._context import AsyncContext, Context, Handoff, Reservation
from ._effects import Verdict
from ._errors import (
    Cancelled,
    ConfigError,
    InDoubtError,
    NotDoneError,
    OutcomeUnknownError,
    PermanentError,
    QuorateError,
    ReleaseError,
    TaskFailedError,
    UnavailableError,
    WaitTimeoutError,
)
from ._options import Duration, SubmitOptions, TaskOptions
from ._task import Handle, Task

__all__ = [
    "App",
    "AsyncContext",
    "Cancelled",
    "ConfigError",
    "Context",
    "Duration",
    "Handle",
    "Handoff",
    "InDoubtError",
    "NotDoneError",
    "OutcomeUnknownError",
    "PermanentError",
    "QuorateError",
    "ReleaseError",
    "Reservation",
    "SubmitOptions",
    "Task",
    "TaskFailedError",
    "TaskOptions",
    "UnavailableError",
    "Verdict",
    "WaitTimeoutError",
]
