"""Settings for calls through the credential proxy, and the task keys that name a call's lease."""

import ssl
from dataclasses import dataclass, field
from types import ModuleType
from typing import TYPE_CHECKING, Any, overload
from urllib.parse import quote

from .._core.caller import Source, origin, origin_source
from .._core.frames import Frame
from .._tasks.attempt import Attempt
from .._transport.cluster import Cluster
from .._transport.link import Link
from . import httpx_transport as _proxy_httpx
from .calls import Route, attempt_of, note_caller, task_headers, task_key

if TYPE_CHECKING:
    import httpx


class _HasClients:
    _route: Route

    @overload
    def http_client(self, package: None = None, **options: Any) -> "httpx.Client": ...
    @overload
    def http_client(self, package: ModuleType, **options: Any) -> Any: ...
    def http_client(self, package: ModuleType | None = None, **options: Any) -> Any:
        """Returns an HTTP client that adds the task key, trusts the cluster's CA and fails over to other nodes.

        `package` is the module httpx or httpx2, whichever the model's client needs. The default is the one that the program
        has imported, and httpx if it has imported both. The options are those of the package's Client. A relative URL is
        below `base_url`, and the default timeout is 10 minutes.
        """
        return _proxy_httpx.client(self._route, package, options)

    @overload
    def async_http_client(self, package: None = None, **options: Any) -> "httpx.AsyncClient": ...
    @overload
    def async_http_client(self, package: ModuleType, **options: Any) -> Any: ...
    def async_http_client(self, package: ModuleType | None = None, **options: Any) -> Any:
        """Like `http_client`, for async model clients and for MCP clients. Any event loop may use it."""
        return _proxy_httpx.async_client(self._route, package, options)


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
    """Settings for a client that is created outside any task. It infers each call's task from the execution context.

    Behind a queue, that can be another task, with another budget and data class. Prefer `t.proxy`, which names its task.
    """

    def __init__(self, link: Link, credential: str) -> None:
        self._route = _route(link.cluster, credential, link)
        self.base_url: str = self._route.base_url
        """See Proxy.base_url."""
        self.token: str = "quorate-needs-its-http-client"
        """A placeholder for the client's API key. The HTTP client replaces it."""


def _route(cluster: Cluster, credential: str, owner: Link | Attempt, step: Frame | None = None) -> Route:
    path = f"/v1/proxy/{quote(credential, safe='')}"
    return Route(cluster.current.url + path, path, owner, step, origin_source() is not Source.THREAD)


def proxy_of(attempt: Attempt, credential: str) -> Proxy:
    caller = origin()
    note_caller(attempt, caller)
    step = caller if isinstance(caller, Frame) and attempt_of(caller) is attempt else None
    route = _route(attempt.cluster, credential, attempt, step)
    key = task_key(attempt, is_reusable=True)
    proxy = Proxy(route.base_url, key, task_headers(attempt), attempt.cluster.trust.for_clients())
    vars(proxy)["_route"] = route  # a field would change the fingerprint of a step that takes the proxy
    return proxy
