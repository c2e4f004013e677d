"""Submit and perform tasks on a Quorate cluster.

    app = quorate.App(outage_wait="10m")  # uses QUORATE_* or the saved login

    @app.task("greet:person")
    def greet(t: quorate.Context, name: str) -> str:
        return f"Hello, {name}!"

    if __name__ == "__main__":  # another program calls greet.submit("Ada").result()
        app.run()

`quorate help sdks` and `quorate help sdk-steps` are the manual.
Connection failures and failed attempts go to the logger "quorate".

Other ways to install
---------------------
    pip wheel ~/quorate/node/client/python && pip install -U quorate-*.whl
    pip install -U "git+file://$HOME/quorate#subdirectory=node/client/python"

Two commits between releases have the same version; switch between them with `pip install --force-reinstall`.

Handlers and async code
-----------------------
- A plain Python handler runs on its own thread. An `async def` handler gets an `AsyncContext`, whose `save`,
  `reserve` and `hand_off` are async.
- Python also has `handle.ticket(scope="progress", origin=…)`, `app.tasks(**filters)` and
  `app.request(method, path, body)` for any idempotent route.
- Async Python code calls `submit_async`, `submit_many_async`, `result_async`, `cancel_async`, `status_async`
  and `logs_async`. `await app.run_async()` runs a worker on the current event loop.
- The stop signal cancels an async handler, and interrupts the SDK's own waits.
- A suspension cancels an async handler's asyncio task. In a plain handler, the wait raises
  `quorate.Suspended`, which passes through `except Exception`.
- An effect's handler and verifier may take only the input. A single parameter is the context only if it is
  annotated as one, or has no annotation and is named `t`, `ctx` or `context`.

Types
-----
- Inputs and results are converted according to the handler's annotations. An input of the wrong type fails
  its task once the other workers have tried.
- A value is converted to the function's return annotation. For a lambda, a signal or an answer, pass
  `returns=TYPE`. `ask` derives its schema from that type. Without a type, an object becomes a plain `dict`.
- Annotations may use dataclasses, Pydantic models, enums, unions, generics, aliases, `NamedTuple`,
  `TypedDict`, `set`, `datetime`, `date`, `time`, `timedelta`, `Decimal`, `UUID` and `bytes`. Untyped Pydantic
  fields come back as plain JSON.
- In strict mode, a value that would come back changed fails the task with `invalid_value` before it is saved.
  Examples are a subclass, a `SecretStr`, an untyped numeric key and an excluded field.

Steps
-----
- In a plain handler, operations block. A step's function may be plain or async in either kind of handler; an
  async handler runs a plain one on a thread. `asyncio.gather` and `TaskGroup` run steps concurrently.
- Two branches (asyncio tasks or threads) that overlap in time must not share a step name, because a replay
  could number them in another order. The task fails even if the two steps do not overlap. A name can be
  reused in a loop and after `gather`, but not by a handler that ran steps of its own beside the branch that
  used it.
- Pass a step's data as arguments or `identity=`, limit a wait with `timeout=` or `t.first`, and use `t.map`
  instead of threads. `quorate help introspection` covers the other forms.
- A cancelled `t.signal` leaves its signal to the next wait.
- A step's arguments tell repeated calls apart, and strict mode compares them. Objects other than dataclasses,
  Pydantic models and flat records without methods are ignored. If only such arguments, or functions that
  capture nothing, tell two calls apart, strict mode requires `identity=`. `identity=None` matches by position.
- Arguments are compared within one version of the code: the worker's `version`, and the source of the
  application's modules that are loaded when it starts. Change `version` if you edit a prompt in another file.
- A step's `timeout` cancels an async function. A plain one runs on a thread of its own and continues, but
  `t.check()` and step operations raise `Cancelled` in it, and its result is ignored.
- `raise … from error` leaves a `StepError` uncaught, and so does an `ExceptionGroup`.
- `StepError` has the original's `error_type`, `cause` and `traceback` as text, and its HTTP `status` and `error_code`.
  `except KeyError` does not catch it; test `error.matches(KeyError)`, which also accepts a base class.
- Outages are recognized in the errors of urllib, requests, httpx, aiohttp, OpenAI, Anthropic, psycopg, psycopg2,
  asyncpg, SQLAlchemy, PyMySQL, mysql-connector, redis, grpcio, boto3 and mcp, also as the cause of another error.
  For another client, pass `App(is_outage=…)`.
- `stream` takes a function that returns an iterator of `str`, plain or async. `file` also takes text, bytes,
  a `Path` or an open file.
- An iterator cannot be restarted, so its error fails the attempt. Pass a function to have it retried like a
  step.
- Async code calls `signal_async`, `answer_async`, `steps_async`, `stream_async` and `file_async`. `answer`
  raises `LookupError` if the question has not been asked.

Single-handler worker
---------------------
The module `quorate_worker` is included for existing programs, and its source documents it. It reads
`QUORATE_TOKEN`. For TLS, save the output of `quorate cluster ca` and name that file in `SSL_CERT_FILE`.

Outside strict mode
-------------------
- A call without an exact match may differ in an API key: a parameter named like `api_key` or `access_token`,
  or "sk-" or "Bearer " with at least 20 more characters. Give other rotating arguments an identity.
- A child's result that does not fit is a `StepError` with the code `invalid_value`, except an effect's. If it
  is uncaught, other workers get the task.
- A value that changes in JSON, such as a subclass, a rounded field or an `init=False` field, logs a warning.
  It fails only if it would be read as another member of a union, if a date, set or similar value has no
  annotation, or if a step's value or an input contains a `SecretStr`.
- JSON that does not fit an annotation such as `date`, `UUID`, `set`, `Annotated` or `NewType` is passed
  unchanged, with a warning.
- A step on a thread of unknown origin logs a warning, and fails the task only if its name is repeated.
"""

from ._app import App
from ._context import AsyncContext, Context, Handoff, Reservation
from ._core.options import CallOptions, Duration, MapOptions, StepOptions, SubmitManyOptions, SubmitOptions, TaskOptions
from ._effects import Verdict
from ._errors import (
    Cancelled,
    ConfigError,
    HungHandlersError,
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
from ._middleware import AttemptInfo, Middleware, StepInfo
from ._proxy.settings import Proxy, SharedProxy
from ._query import BulkResult
from ._records import Event, File, Step, Ticket
from ._rules import Limit
from ._tasks.keyed import KeyHandle, Message
from ._tasks.task import Handle, Task

__all__ = [
    "App",
    "AsyncContext",
    "AttemptInfo",
    "BulkResult",
    "CallOptions",
    "Cancelled",
    "ConfigError",
    "Context",
    "Duration",
    "Event",
    "File",
    "Handle",
    "Handoff",
    "HungHandlersError",
    "InDoubtError",
    "KeyHandle",
    "Limit",
    "MapOptions",
    "Message",
    "Middleware",
    "NotDoneError",
    "OutcomeUnknownError",
    "PermanentError",
    "Proxy",
    "QuorateError",
    "ReleaseError",
    "Reservation",
    "SharedProxy",
    "Step",
    "StepError",
    "StepInfo",
    "StepOptions",
    "StepTimeoutError",
    "SubmitManyOptions",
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
