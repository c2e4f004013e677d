"""The URL of t.callback.

The callback's step saves its URL in an inner step before the function runs, so every try and every replay passes the
same one. The whole URL is saved, because an effect's input must not change with a worker's public_url. The node
accepts a ticket only while that inner step exists, and a retry deletes or keeps it together with the function's steps.
"""

import math
import re

from .._core.frames import Frame
from .._errors import QuorateError
from .._tasks.attempt import Attempt
from .history import CALLBACK, Json
from .operations import Operations
from .store import StepStore

_PUBLIC_URL = re.compile(r"https?://[^\s/?#@:][^\s/?#@]*(/[^\s?#]*)?")
_REMEDY = "the address at which other services reach the nodes, such as https://hooks.example.com, without a query or a password"


def checked_public_url(url: object) -> str:
    """Checks the app's option. Only a callback checks the variable, which must not stop a program that has none."""
    if not (isinstance(url, str) and _PUBLIC_URL.fullmatch(url)):
        raise ValueError(f"public_url is {url!r}; use {_REMEDY}")
    return url


async def saved_callback(attempt: Attempt, store: StepStore, operations: Operations, step: Frame) -> Json:
    """Returns the url and the signal of the step, which it creates and saves unless they are kept."""
    with operations.running(step), operations.open(CALLBACK, "value") as frame:
        if frame.name not in store.known:
            await operations.save(operations.request(frame, value=await _create(attempt, store, operations, step.name)))
        saved: Json = store.known[frame.name]["value"]
        return saved


async def _create(attempt: Attempt, store: StepStore, operations: Operations, step: str) -> Json:
    if not _PUBLIC_URL.fullmatch(attempt.public_url):
        raise store.fatal(f"callback {step!r} needs a valid URL; set the app's public_url or QUORATE_PUBLIC_URL to {_REMEDY}")
    body = {**attempt.claim, "name": step}
    try:
        request = attempt.cluster.call("POST", f"/v1/tasks/{attempt.id}/callbacks", body, patience=math.inf)
        created = await operations.join(store.background(request))
    except QuorateError as error:
        if error.code == "stale_lease":
            attempt.stop(f"the lease was lost: {error}")
            operations.check()
        raise store.fatal(f"callback {step!r} was rejected: {error}") from error
    url = f"{attempt.public_url.rstrip('/')}/v1/callback?ticket={created['ticket']}"
    return {"ticket": created["ticket"], "url": url, "signal": created["signal"], "!private": ["ticket", "url"]}
