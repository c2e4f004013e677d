"""The current token.

A file is followed at once. A login is followed only after a refusal, because a person may log in with other roles while
a worker runs.
"""

import math
import time

from .._core.config import Settings, reload_token

FILE_INTERVAL_SECONDS = 1  # between reads of a token file
FILE_WAIT_SECONDS = 120  # for a refused token's replacement; Kubernetes updates a mounted Secret late


class TokenSource:
    """Any thread may use it."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._token = settings.token
        self._read_at = -math.inf
        self._refused_at = math.inf
        self.can_change = bool(settings.token_file or settings.login_addresses)

    def current(self) -> str:
        if self._settings.token_file and time.monotonic() - self._read_at >= FILE_INTERVAL_SECONDS:
            self._read()
        return self._token

    def refused(self, token: str, may_wait: bool) -> bool:
        """Records that the cluster has refused a token, and returns whether to try again."""
        if token == self._token:
            self._read()
        if token != self._token:
            return True
        self._refused_at = min(self._refused_at, time.monotonic())
        return may_wait and bool(self._settings.token_file) and time.monotonic() - self._refused_at < FILE_WAIT_SECONDS

    def _read(self) -> None:
        self._read_at = time.monotonic()
        token = reload_token(self._settings)
        if token and token != self._token:
            self._token = token
            self._refused_at = math.inf
