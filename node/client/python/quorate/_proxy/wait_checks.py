"""Asks the proxy whether a refused call would still be refused. The proxy never forwards or counts such a check."""

from collections.abc import Mapping
from dataclasses import dataclass

from .._errors import QuorateError
from .._tasks.attempt import Attempt
from .._transport.dial import NETWORK_ERRORS
from .calls import Exchange

CHECK_HEADER = "quorate-wait-check"  # "waiting" or "over"
_TIMEOUT_SECONDS = 30


@dataclass(frozen=True)
class WaitCheck:
    """A request whose refusal has offered a check."""

    path: str
    headers: Mapping[str, str]
    body: bytes

    async def is_over(self, attempt: Attempt) -> bool:
        """Runs on the I/O loop. A node without checks takes the added segment for a credential, which cannot exist."""
        exchange = Exchange(attempt.cluster, attempt, _TIMEOUT_SECONDS)
        try:
            response = await exchange.send(
                "POST", self.path.replace("/v1/proxy/", "/v1/proxy/~check/", 1), self.headers, self.body
            )
            return response.headers.get(CHECK_HEADER) == "over"
        except (QuorateError, *NETWORK_ERRORS):
            return False  # the caller asks again
        finally:
            await exchange.close()
