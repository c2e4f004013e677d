"""Reads HTTPS_PROXY, HTTP_PROXY and NO_PROXY. node/client/internal/netdial has the same rule, and the table that tests it."""

import base64
import ipaddress
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from urllib.parse import unquote_to_bytes

_URL = re.compile(r"(?:(https?)://)?(?:([^/]*)@)?(\[[0-9a-f:.]+\]|[\w.-]+)(?::(\d{1,5}))?(?:/[^@]*)?", re.IGNORECASE | re.ASCII)
_ENTRY_AND_PORT = re.compile(r"(\[.*\]|[^:]*):(\d+)")
_MAX_PORT = 65535

_Address = ipaddress.IPv4Address | ipaddress.IPv6Address


@dataclass(frozen=True)
class ForwardProxy:
    variable: str
    host: str = ""  # empty if the variable is malformed
    port: int = 0
    is_secure: bool = False  # the connection to the proxy uses TLS
    authorization: str = field(default="", repr=False)


def proxy_for(environment: Mapping[str, str], is_secure: bool, host: str, port: int) -> ForwardProxy | None:
    """Returns the proxy for a node's address."""
    names = ["https_proxy", "HTTPS_PROXY"] if is_secure else ["http_proxy", "HTTP_PROXY"]
    if environment.get("REQUEST_METHOD") and not is_secure:  # CGI sets HTTP_PROXY from a request's header
        names.pop()
    variable = next((name for name in [*names, "all_proxy", "ALL_PROXY"] if environment.get(name, "").strip()), None)
    host = host.lower().removesuffix(".")
    if variable is None or _is_local(host):
        return None
    entries = (environment.get("no_proxy") or environment.get("NO_PROXY", "")).lower().replace(",", " ").split()
    if any(_excludes(entry, host, port) for entry in entries):
        return None
    return _parse(variable, environment[variable].strip())


def _parse(variable: str, value: str) -> ForwardProxy:
    match = _URL.fullmatch(value)
    if not match or int(match[4] or 0) > _MAX_PORT:
        return ForwardProxy(variable)
    scheme, user, host, port = match.groups("")
    is_secure = scheme.lower() == "https"
    authorization = ""
    if user:
        credentials = (user if ":" in user else f"{user}:").encode(errors="surrogateescape")
        authorization = "Basic " + base64.b64encode(unquote_to_bytes(credentials)).decode()
    return ForwardProxy(variable, host.strip("[]"), int(port or (443 if is_secure else 80)), is_secure, authorization)


def ip_address(host: str) -> _Address | None:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


def _is_local(host: str) -> bool:
    if address := ip_address(host):
        return address.is_loopback or address.is_unspecified
    return _in_domain(host, "localhost")


def _excludes(entry: str, host: str, port: int) -> bool:
    """Returns whether an entry of NO_PROXY matches a node."""
    if match := _ENTRY_AND_PORT.fullmatch(entry):
        if match[2] != str(port):
            return False
        entry = match[1]
    if entry == "*":
        return True
    address = ip_address(host)
    if address is None:
        return _in_domain(host, entry.strip("*."))
    try:
        return address in ipaddress.ip_network(entry.strip("[]"), strict=False)
    except ValueError:
        return False


def _in_domain(host: str, domain: str) -> bool:
    return host == domain or host.endswith(f".{domain}")
