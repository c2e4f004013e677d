"""Generated idempotency keys. A full shard offers a spare key, which is safe until an attempt may have stored the task."""

from collections.abc import Awaitable, Callable
from typing import Any

from .._errors import QuorateError
from .cluster import Cluster, Node

MAX_SPARE_KEYS = 64  # one for each shard that a cluster can have


class GeneratedKey(str):
    """A key that the caller has not seen."""

    spares = MAX_SPARE_KEYS


def keep(spec: dict[str, Any]) -> str:
    """Makes a submission's key final, and returns it."""
    key: str = spec["idempotency_key"]
    if isinstance(key, GeneratedKey):
        key = spec["idempotency_key"] = str(key)
    return key


def revise(spec: dict[str, Any], error: QuorateError) -> bool:
    """Handles a failed attempt, and returns whether it replaced the key."""
    if error.retry == "same_key":
        keep(spec)
    key = spec["idempotency_key"]
    if not isinstance(key, GeneratedKey) or not key.spares or not error.args[0].get("spare_key"):
        return False
    spare = GeneratedKey(error.args[0]["spare_key"])
    spare.spares = key.spares - 1
    spec["idempotency_key"] = spare
    return True


async def retry(cluster: Cluster, spec: dict[str, Any], submit: Callable[[Node], Awaitable[Any]], in_doubt: bool = False) -> Any:
    """Like Cluster.retry, for a request that submits spec."""

    async def request(node: Node) -> Any:
        while True:
            try:
                return await submit(node)
            except QuorateError as error:
                if not revise(spec, error):
                    raise

    return await cluster.retry(request, in_doubt=in_doubt)
