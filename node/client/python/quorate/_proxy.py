"""Settings for calls through the credential proxy, and the task keys that name a call's lease."""

import ssl
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from ._attempt import Attempt
from ._cluster import Cluster
from ._link import Link
from ._proxy_calls import Route, note_caller, task_headers, task_key
from ._threads import origin

if TYPE_CHECKING:
    import httpx


class _HasClients:
    _route: Route

    def http_client(self, **options: Any) -> "httpx.Client":
        """Returns an httpx client that adds the task key, trusts the cluster's CA and fails over to other nodes.

        The options are those of httpx.Client. A relative URL is below `base_url`, and the default timeout is 10 minutes.
        """
        from . import _proxy_httpx  # httpx is no dependency of the SDK

        return _proxy_httpx.client(self._route, options)

    def async_http_client(self, **options: Any) -> "httpx.AsyncClient":
        """Like `http_client`, for async model clients and for MCP clients. Any event loop may use it."""
        from . import _proxy_httpx

        return _proxy_httpx.async_client(self._route, options)


@dataclass(frozen=True)
class Proxy(_HasClients):
    """Settings for an HTTP or model client whose calls use a stored credential and are charged to the task."""

    base_url: str
    """Stands for the credential's origin. OpenAI's client needs "/v1" after it, and Anthropic's nothing."""
    token: str = field(repr=False)
    """The client's API key. It names this attempt's lease, so a cancelled handler's calls are refused."""
    headers: dict[str, str]
    ssl_context: ssl.SSLContext


class SharedProxy(_HasClients):
    """Settings for a client that is created once. Each call belongs to the task whose handler makes it."""

    def __init__(self, link: Link, credential: str) -> None:
        self._route = _route(link.cluster, credential, link)
        self.base_url: str = self._route.base_url
        """See Proxy.base_url."""
        self.token: str = "quorate-needs-its-http-client"
        """A placeholder for the client's API key. The HTTP client replaces it."""


def _route(cluster: Cluster, credential: str, owner: Link | Attempt) -> Route:
    path = f"/v1/proxy/{quote(credential, safe='')}"
    return Route(cluster.current.url + path, path, owner)


def proxy_of(attempt: Attempt, credential: str) -> Proxy:
    note_caller(attempt, origin())
    route = _route(attempt.cluster, credential, attempt)
    key = task_key(attempt, is_reusable=True)
    proxy = Proxy(route.base_url, key, task_headers(attempt), attempt.cluster.trust.for_clients())
    vars(proxy)["_route"] = route  # a field would change the fingerprint of a step that takes the proxy
    return proxy
