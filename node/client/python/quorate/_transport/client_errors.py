"""Recognizes the outages of database, RPC, AWS and MCP clients by their errors' types and codes, without importing them."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._introspection.tracebacks import was_raised_in

# Class 08 is a connection exception. The others: too many connections, a shutdown, a crash, a start, an idle timeout.
_SQLSTATES = ("08000", "08001", "08003", "08006", "08007", "53300", "57P01", "57P02", "57P03", "57P05")
# The server is full, shuts down or has ended the connection; from 2002 to 2055, the client cannot reach it.
_MYSQL_CODES = (1040, 1053, 1158, 1159, 1160, 1161, 1203, 1927, 4031, 2002, 2003, 2005, 2006, 2013, 2055)
_REDIS_OUTAGES = {"ClusterDownError", "MasterDownError", "TryAgainError"}
_REDIS_REJECTIONS = {"AuthenticationError", "AuthorizationError"}  # they are ConnectionErrors
_GRPC_CODES = ("UNAVAILABLE", "DEADLINE_EXCEEDED")
_AWS_CUTS = {"ConnectionClosedError", "ResponseStreamingError"}
_AWS_CODES = {  # most of them have status 400
    *("Throttling", "ThrottlingException", "ThrottledException", "RequestThrottled", "RequestThrottledException"),
    *("TooManyRequestsException", "ProvisionedThroughputExceededException", "RequestLimitExceeded", "RequestTimeout"),
    *("throttlingException", "serviceUnavailableException", "internalServerException"),  # events of a stream
}
_MCP_CODES = (-32000, 408)  # the connection has closed; the request has timed out
_MODEL_EVENTS = ("server_error", "api_error", "overloaded_error")


def is_client_outage(error: BaseException) -> bool | None:
    """Returns None if the general rules decide. SQLAlchemy's errors have the driver's as their cause."""
    for kind in type(error).__mro__:
        if rule := _RULES.get(str(kind.__module__).partition(".")[0]):
            with suppress(Exception):  # another version may lack an attribute
                return rule(error, {base.__name__ for base in type(error).__mro__})
    return None


def is_database_error(error: BaseException) -> bool:
    packages = (str(kind.__module__).partition(".")[0] for kind in type(error).__mro__)
    return any(_RULES.get(package) in (_postgres, _mysql, _redis) for package in packages)


def code_of(error: Any) -> str:
    with suppress(Exception):  # an attribute may be any property
        error = getattr(error, "orig", error)  # SQLAlchemy's own code names a page of its manual
        for name in "sqlstate", "pgcode", "code":
            if isinstance(code := getattr(error, name, None), str):
                return code
        return str(error.response["Error"]["Code"])
    return ""


def _postgres(error: Any, classes: set[str]) -> bool | None:
    if state := getattr(error, "sqlstate", None) or getattr(error, "pgcode", None):
        return state in _SQLSTATES
    if type(error).__name__ not in ("OperationalError", "ConnectionTimeout", "PoolTimeout"):
        return None
    # libpq has no code for a failed connection. A server that has asked for a password is up.
    connection = getattr(error, "pgconn", None)
    return not (connection and (connection.needs_password or connection.used_password))


def _mysql(error: Any, classes: set[str]) -> bool | None:
    return (getattr(error, "errno", None) or error.args[0]) in _MYSQL_CODES or None


def _redis(error: Any, classes: set[str]) -> bool | None:
    return False if classes & _REDIS_REJECTIONS else bool(classes & _REDIS_OUTAGES) or None


def _grpc(error: Any, classes: set[str]) -> bool | None:
    return error.code().name in _GRPC_CODES


def _aws(error: Any, classes: set[str]) -> bool | None:
    return bool(classes & _AWS_CUTS) or error.response["Error"]["Code"] in _AWS_CODES or None


def _mcp(error: Any, classes: set[str]) -> bool | None:
    return error.error.code in _MCP_CODES or None


def _anyio(error: Any, classes: set[str]) -> bool | None:
    """The MCP client passes on the error of a stream whose other end has gone."""
    is_closed = "ClosedResourceError" in classes and was_raised_in(error, "mcp.shared.session", "send_request")
    return is_closed or "BrokenResourceError" in classes or None


def _model(error: Any, classes: set[str]) -> bool | None:
    """An error event of a stream has no failure status."""
    return (getattr(error, "status_code", 200) == 200 and error.body.get("error", error.body)["type"] in _MODEL_EVENTS) or None


_RULES: dict[str, Callable[[Any, set[str]], bool | None]] = {  # by package
    **dict.fromkeys(("psycopg", "psycopg2", "asyncpg"), _postgres),
    **dict.fromkeys(("pymysql", "mysql"), _mysql),
    **dict.fromkeys(("openai", "anthropic"), _model),
    "redis": _redis,
    "grpc": _grpc,
    "botocore": _aws,
    "mcp": _mcp,
    "anyio": _anyio,
}
