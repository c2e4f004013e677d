"""Submit and perform tasks on a Quorate cluster.

    app = quorate.App()  # uses QUORATE_* or the saved login

    @app.task("greet:person")
    def greet(t: quorate.Context, name: str) -> str:
        return f"Hello, {name}!"

    app.run()                       # in a worker
    greet.submit("Ada").result()    # in any program

`quorate help sdks` and `quorate help sdk-steps` are the manual.
Connection failures and failed attempts go to the logger "quorate".
"""

from ._app import App
from ._context import AsyncContext, Context, Handoff, Proxy, Reservation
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
    StepError,
    StepTimeoutError,
    Suspended,
    TaskFailedError,
    UnavailableError,
    WaitTimeoutError,
)
from ._options import CallOptions, Duration, MapOptions, StepOptions, SubmitOptions, TaskOptions
from ._records import Event, File, Step, Ticket
from ._rules import Limit
from ._task import Handle, Task

__all__ = [
    "App",
    "AsyncContext",
    "CallOptions",
    "Cancelled",
    "ConfigError",
    "Context",
    "Duration",
    "Event",
    "File",
    "Handle",
    "Handoff",
    "InDoubtError",
    "Limit",
    "MapOptions",
    "NotDoneError",
    "OutcomeUnknownError",
    "PermanentError",
    "Proxy",
    "QuorateError",
    "ReleaseError",
    "Reservation",
    "Step",
    "StepError",
    "StepOptions",
    "StepTimeoutError",
    "SubmitOptions",
    "Suspended",
    "Task",
    "TaskFailedError",
    "TaskOptions",
    "Ticket",
    "UnavailableError",
    "Verdict",
    "WaitTimeoutError",
]
