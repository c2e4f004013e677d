"""Decides a run's revision before its handler starts, so that all branches and replays of the handler read the same one."""

import asyncio
import math

from .._core.config import log
from .._errors import QuorateError, ReleaseError
from .._tasks.attempt import Attempt
from .handler import Settlement, failure

REVISION_FORMAT = 9  # the first ledger format in which a run has a revision
MAX_REVISION = 2**31 - 1
RETRY_SECONDS = 5  # the delay of a run whose revision cannot be saved yet


def checked_revision(revision: object) -> int:
    if not isinstance(revision, int) or isinstance(revision, bool):
        raise TypeError(f"revision is {revision!r}; use an integer from 0 to {MAX_REVISION}")
    if not 0 <= revision <= MAX_REVISION:
        raise ValueError(f"revision is {revision}; use an integer from 0 to {MAX_REVISION}")
    return revision


async def decide_revision(attempt: Attempt, declared: int) -> Settlement | None:
    """Sets attempt.revision. Returns the attempt's outcome if the handler must not start."""
    if declared and not attempt.revision and not _has_begun(attempt):
        try:
            attempt.revision = await _offer(attempt, declared)
        except ReleaseError as release:
            log.warning("task %s waits to save its revision: %s", attempt.id, release)
            return failure(attempt, release)
    if attempt.revision <= declared:
        return None
    error = (
        f"step_differs: the run has revision {attempt.revision}, but this handler declares {declared}; "
        f"deploy code with revision {attempt.revision} or later"
    )
    log.warning("this code cannot run task %s: %s", attempt.id, error)
    return {"verdict": "fail", "error": error, "not_done": True, "no_retry": True, "unreadable": True}


def _has_begun(attempt: Attempt) -> bool:
    """Returns whether the lease shows that an earlier attempt has saved something. Otherwise the cluster decides."""
    steps = (attempt.lease.get("kept_steps") or {}).get("steps") or ()
    return bool(attempt.lease.get("checkpoint")) or any(not step.get("unread") for step in steps)


async def _offer(attempt: Attempt, declared: int) -> int:
    """Returns the revision that the cluster has given to the run. Raises ReleaseError."""
    if attempt.lease.get("ledger_format", 0) < REVISION_FORMAT and not attempt.cluster.in_memory:
        raise _release(
            f"upgrade_not_finished: revision {declared} needs ledger format {REVISION_FORMAT}; "
            "finish the upgrade (see `quorate cluster format`), or remove the revision"
        )
    body = {**attempt.claim, "steps": [], "revision": declared}
    request = asyncio.ensure_future(attempt.cluster.call("POST", f"/v1/tasks/{attempt.id}/steps", body, patience=math.inf))
    try:
        await asyncio.wait([request, asyncio.wrap_future(attempt.stopped)], return_when=asyncio.FIRST_COMPLETED)
        if not request.done():
            raise ReleaseError(f"the handler was not started: {attempt.reason()}", not_done=True)
        return int(request.result().get("revision", 0))
    except QuorateError as error:
        raise _release(f"cannot save the run's revision: {error}") from None
    finally:
        request.cancel()


def _release(reason: str) -> ReleaseError:
    return ReleaseError(reason, after=RETRY_SECONDS, not_done=True)
