"""Reads the values that a task, or the runs of a key, have published."""

from collections.abc import Mapping
from typing import Any
from urllib.parse import urlencode

from .._core import codec as _codec
from .._core.options import Duration
from .._errors import WaitTimeoutError
from .._transport.link import Link
from .attempt import block, bridge
from .long_poll import LongPoll


class PublishedValues:
    """The methods that the handles of tasks and of keys share."""

    _link: Link
    _path: str
    _query: Mapping[str, str] = {}

    def get(self, name: str, default: object = None) -> Any:
        """Returns the latest value that was published under that name, or the default."""
        return block(self._get(name, default))

    async def get_async(self, name: str, default: object = None) -> Any:
        return await bridge(self._get(name, default))

    def wait(self, name: str, value: object = ..., *, timeout: Duration | None = None) -> Any:
        """Returns the published value once it exists, or once it equals `value`. It may miss one that is soon replaced.

        Raises WaitTimeoutError, or LookupError if a task ends without that value.
        """
        return block(self._wait_for_value(name, value, timeout))

    async def wait_async(self, name: str, value: object = ..., *, timeout: Duration | None = None) -> Any:
        return await bridge(self._wait_for_value(name, value, timeout))

    async def _resolve_path(self) -> str:
        return self._path

    async def _get(self, name: str, default: object) -> Any:
        path = await self._resolve_path()
        page = await self._link.cluster.call("GET", f"{path}/values?{urlencode({**self._query, 'name': name})}")
        return (page["values"] or {}).get(name, default)

    async def _wait_for_value(self, name: str, value: object, timeout: Duration | None) -> Any:
        wanted = value if value is ... else _codec.encode(value)
        description = repr(name) if value is ... else f"{name}={wanted!r}"
        poll = LongPoll(self._link, timeout)
        version = 0
        async with poll.limited(lambda: WaitTimeoutError(f"{self!r} has not published {description} in time")):
            while True:
                page = await poll.get(f"{await self._resolve_path()}/values", {**self._query, "name": name, "after": version})
                values = page["values"] or {}
                if name in values and wanted in (..., values[name]):
                    return values[name]
                if page.get("finished"):
                    raise LookupError(f"the task of {self!r} has ended without {description}; see its result")
                version = page["version"]
                poll.check()
