"""Decides whether an error is an outage. node/internal/outage has the same rule, and the table that tests both.

The HTTP and model clients are not dependencies, so their errors are recognized by attributes and class names.
"""

import errno
import itertools
import json
import math
import re
import ssl
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

from .._core.config import log
from .._errors import (
    InDoubtError,
    NotDoneError,
    PermanentError,
    ReleaseError,
    StepError,
    TryTimeoutError,
    WaitTimeoutError,
    causes,
    describe,
)
from .._introspection.tracebacks import is_raised_by_network, was_raised_in
from .._outages import Outage
from .client_errors import code_of, is_client_outage, is_database_error

MAX_RESET_SECONDS = 60  # the longest Retry-After that a step or a task waits for by default, except an uncaught 429's
BODY_BYTES = 4 << 10

Classifier = Callable[[Exception], bool | None]

_PAID = "_quorate_paid"
_OVERSIZED_CODES = ("context_length_exceeded", "string_above_max_length")
_TOO_LARGE = re.compile(r"(request|prompt|input)( is)?[ _]too[ _](large|long)|long context", re.IGNORECASE)
_UNREACHABLE = (errno.ENETDOWN, errno.ENETUNREACH, errno.EHOSTDOWN, errno.EHOSTUNREACH)
_TIMEOUTS = {"TimeoutError", "Timeout", "TimeoutException", "APITimeoutError"}
_CONNECT_TIMEOUTS = {"ConnectTimeout", "ConnectTimeoutError", "ConnectionTimeoutError", "PoolTimeout", "URLError"}
_FAILED_CONNECTS = _CONNECT_TIMEOUTS | {"ConnectionRefusedError", "gaierror", "ConnectError", "ClientConnectorError"}
_CONNECTION_ERRORS = _TIMEOUTS | {
    *("ConnectionError", "gaierror", "SSLEOFError", "IncompleteRead", "IncompleteReadError"),  # the standard library
    *("ChunkedEncodingError", "NetworkError", "RemoteProtocolError"),  # requests and httpx
    *("ClientConnectionError", "ClientPayloadError", "APIConnectionError"),  # aiohttp, OpenAI and Anthropic
}
_INVALID_REQUESTS = {"UnsupportedProtocol", "LocalProtocolError", "InvalidURL"}  # model clients wrap them as connection errors


@dataclass(frozen=True)
class _Response:
    status: int
    headers: dict[str, str]  # with lowercase names
    is_too_large: bool

    def is_outage(self) -> bool:
        if (stated := self.headers.get("quorate-outage")) in ("true", "false"):
            return stated == "true"
        if self.status == 429:
            return not self.is_too_large
        return self.status in (408, 424) or (self.status >= 500 and self.status != 501)

    def reset(self) -> float:
        with suppress(KeyError, ValueError, TypeError, OverflowError):
            if 1 < (delay := _retry_after(self.headers)) < math.inf:
                return delay
        return 0


def outage_of(error: BaseException, through_proxy: bool = False, classifier: Classifier | None = None) -> Outage | None:
    """through_proxy is set if any request may have been a paid model call."""
    if is_paid_stream(error) or (stated := ask_classifier(classifier, error)) is False:
        return None
    cause = _decisive_cause(error)
    if stated:
        return outage_of(error) or Outage()
    if isinstance(cause, BaseExceptionGroup):
        return longest([outage_of(member, through_proxy, classifier) for member in cause.exceptions])
    if cause is None:
        return None
    if response := _response_of(cause):
        return Outage(response.reset()) if response.is_outage() or is_client_outage(cause) else None
    if any(map(_is_misconfiguration, causes(cause))) or is_paid_timeout(error, through_proxy):
        return None
    return Outage()


def ask_classifier(classifier: Classifier | None, error: BaseException) -> bool | None:
    """Returns the application's first decision about the error or one of its causes. A group's members are asked singly."""
    if classifier is None:
        return None
    for cause in causes(error):
        if _is_final(cause) or isinstance(cause, BaseExceptionGroup):
            break
        try:
            is_own = isinstance(cause, NotDoneError | InDoubtError)
            if isinstance(cause, Exception) and not is_own and (stated := classifier(cause)) is not None:
                return bool(stated)
        except Exception:
            log.exception("is_outage has failed for %s", describe(cause))
    return None


def is_cut_off(error: BaseException) -> bool:
    """Returns whether a request has timed out or lost its response, so that the service may have worked on it.

    That is false for an error status, for a connection that was never made, and for a database, which charges for no call.
    """
    cause = _decisive_cause(error)
    if isinstance(cause, BaseExceptionGroup):
        return any(map(is_cut_off, cause.exceptions))
    if cause is None:
        return any(_class_names(link) & _TIMEOUTS for link in causes(error))
    return not (_response_of(cause) or is_database_error(cause) or any(map(_is_failed_connect, causes(cause))))


def may_be_interrupted_call(error: BaseException) -> bool:
    """Returns whether the error can be that of a proxied call that was charged or may have run a tool.

    The proxy marks the response of such a call. A failed connection and a database's error have other causes.
    """
    cause = _decisive_cause(error)
    if isinstance(cause, BaseExceptionGroup):
        return any(map(may_be_interrupted_call, cause.exceptions))
    if cause is None:
        return True
    if response := _response_of(cause):
        return not response.headers or response.headers.get("quorate-outage") == "false"
    return is_cut_off(error)


def mark_paid(error: BaseException) -> None:
    """Notes that the error has ended a stream after its first text, or a call that the proxy reports as interrupted."""
    vars(error)[_PAID] = True


def is_paid_stream(error: BaseException) -> bool:
    return any(_PAID in vars(cause) for cause in causes(error))


def is_rejected_request(error: BaseException) -> bool:
    """Returns whether the request is too large or malformed, so that sending it again is useless."""
    cause: Any = _decisive_cause(error)
    response = None if cause is None else _response_of(cause)
    if response is None or response.status != 400:
        return response is not None and response.status == 413
    with suppress(Exception):  # the body may be anything
        body = json.loads(_received_body(getattr(cause, "response", cause)))["error"]
        return bool(body["code"] in _OVERSIZED_CODES if body.get("code") else body["type"] == "invalid_request_error")
    return False


def status_and_code(error: BaseException) -> tuple[int, str]:
    """Returns the first HTTP status and the first error code among the causes, or 0 and ""."""
    chain = list(itertools.takewhile(lambda cause: not isinstance(cause, StepError), causes(error)))
    statuses = (response.status for response in map(_response_of, chain) if response)
    return next(statuses, 0), next(filter(None, map(code_of, chain)), "")


def is_client_error(error: BaseException) -> bool:
    """Returns whether the request itself was at fault. The proxy refuses a call for its budget with status 429."""
    cause = _decisive_cause(error)
    response = None if cause is None else _response_of(cause)
    return response is not None and response.status < 500 and response.status != 429 and not response.is_outage()


def longest(outages: list[Outage | None]) -> Outage | None:
    """Returns the outage of several errors, or None unless each of them is one."""
    found = [outage for outage in outages if outage]
    return max(found, key=lambda outage: outage.reset) if found and len(found) == len(outages) else None


def is_paid_timeout(error: BaseException, through_proxy: bool) -> bool:
    """Returns whether a model call was sent and then timed out, so that it may be charged."""
    cause = _decisive_cause(error)
    if cause is None or _response_of(cause):
        return False
    names = {name for link in causes(error) for name in _class_names(link)}
    is_sent = not names & _CONNECT_TIMEOUTS
    return is_sent and ("APITimeoutError" in names or (through_proxy and bool(names & _TIMEOUTS)))


def rate_limit(error: BaseException) -> ReleaseError | None:
    """Returns the release that a 429 response with a reset time of more than a second asks for."""
    if isinstance(error, PermanentError | ReleaseError | NotDoneError) or is_paid_stream(error):
        return None
    for cause in causes(error):
        response = _response_of(cause)
        if response and response.status == 429 and response.reset() and not response.is_too_large:
            return ReleaseError(f"rate limited: {describe(cause)}", after=response.reset())
    return None


def _decisive_cause(error: BaseException) -> BaseException | None:
    """Returns the outermost response, connection error or group, unless the program's own decision encloses it."""
    for cause in causes(error):
        if _is_final(cause) or _is_own_timeout(cause) or is_client_outage(cause) is False:
            return None
        if isinstance(cause, BaseExceptionGroup) or _response_of(cause) or _is_connection_error(cause):
            return cause
    return None


def _is_final(error: BaseException) -> bool:
    return isinstance(error, PermanentError | ReleaseError) or (isinstance(error, NotDoneError) and not error.retry)


def _class_names(error: BaseException) -> set[str]:
    return {kind.__name__ for kind in type(error).__mro__}


def _is_connection_error(error: BaseException) -> bool:
    is_unreachable = isinstance(error, OSError) and error.errno in _UNREACHABLE
    return bool(is_unreachable or _class_names(error) & _CONNECTION_ERRORS or is_client_outage(error))


def _is_failed_connect(error: BaseException) -> bool:
    is_unreachable = isinstance(error, OSError) and error.errno in _UNREACHABLE
    return bool(is_unreachable or _class_names(error) & _FAILED_CONNECTS)


def _is_misconfiguration(error: BaseException) -> bool:
    return isinstance(error, ssl.SSLCertVerificationError) or type(error).__name__ in _INVALID_REQUESTS


def _is_own_timeout(error: BaseException) -> bool:
    """Sockets, aiohttp, asyncio, futures and programs all raise a plain TimeoutError, so only its origin tells them apart."""
    if type(error) is not TimeoutError:
        return isinstance(error, TryTimeoutError | WaitTimeoutError)
    return error.errno is None and not (is_raised_by_network(error) or was_raised_in(error, "asyncpg.connection", "connect"))


def _response_of(error: BaseException) -> _Response | None:
    if isinstance(error, StepError):  # its original was classified before it was saved
        return None
    with suppress(Exception):  # an attribute may be any property
        response: Any = getattr(error, "response", None)
        source: Any = error if response is None else response
        if isinstance(response, dict) and (metadata := response.get("ResponseMetadata")):  # botocore
            source = SimpleNamespace(status=metadata["HTTPStatusCode"], headers=metadata.get("HTTPHeaders"))
        status = getattr(source, "status_code", None) or getattr(source, "status", None)
        if isinstance(status, int) and 400 <= status < 600:
            headers: Mapping[str, str] = getattr(source, "headers", None) or {}
            is_too_large = status == 429 and bool(_TOO_LARGE.search(describe(error) + _received_body(source)))
            return _Response(status, {name.lower(): value for name, value in headers.items()}, is_too_large)
    return None


def _received_body(response: Any) -> str:
    """Returns the start of the body without consuming it, or "" if the client has not kept it."""
    with suppress(Exception):
        content = getattr(response, "_content", None) or response.fp.peek(BODY_BYTES)  # requests and httpx, or urllib
        return str(content[:BODY_BYTES].decode(errors="replace"))
    return ""


def _retry_after(headers: Mapping[str, str]) -> float:
    with suppress(KeyError, ValueError):
        return float(headers["retry-after-ms"]) / 1000
    with suppress(ValueError):
        return float(headers["retry-after"])
    from email.utils import parsedate_to_datetime  # slow to load, and rarely needed

    return parsedate_to_datetime(headers["retry-after"]).timestamp() - time.time()
