"""Step failures that a rate limit has caused, outside strict mode and without t.proxy.

The handler may catch such a failure, to call another model for example. If it does not, the task is deferred, and the
step must run again. The failure is therefore raised at once, but saved only when the handler continues.
"""

import re
import threading

from ._errors import PermanentError, ReleaseError, StepError, causes, describe, rate_limit
from ._history import Json


class ThrottledSteps:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._unsaved: dict[str, tuple[Json, ReleaseError | None]] = {}
        self.handled = False  # the handler has continued after one, so the limit does not explain later failures

    def add(self, request: Json, error: Exception) -> bool:
        """Keeps the request of a failed step, and returns True, if a rate limit may have caused the error."""
        with self._lock:
            if inner := self._step_of(error):
                release = self._unsaved[inner][1]
            else:
                release = rate_limit(error)
                if isinstance(error, PermanentError) or not (release or re.search(r"\b429\b", describe(error))):
                    return False
            self._unsaved[request["name"]] = request, release
            return True

    def take(self, prefix: str) -> list[Json]:
        """Removes and returns the requests of the steps whose names have the prefix."""
        with self._lock:
            requests = [self._unsaved.pop(name)[0] for name in list(self._unsaved) if name.startswith(prefix)]
            self.handled |= bool(requests)
            return requests

    def uncaught(self, error: BaseException) -> ReleaseError | None:
        """Returns the deferral for the error that has ended the handler, if there is one."""
        with self._lock:
            if not (name := self._step_of(error)):
                return None
            request, release = self._unsaved[name]
            request.pop("permanent", None)  # without a reset time, the cluster decides
            if release:
                self._unsaved.clear()
            return release

    def _step_of(self, error: BaseException) -> str:
        if isinstance(error, PermanentError) and not isinstance(error, StepError):  # the handler has decided
            return ""
        return next((e.step for e in causes(error) if isinstance(e, StepError) and e.step in self._unsaved), "")
