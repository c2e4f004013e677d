"""Limits, schedules and options, which a declaration stores in the cluster under the name of its capability."""

import math
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import quote

from .._core.config import log
from .._errors import QuorateError
from .._transport.cluster import Cluster, Node


async def put_rule(cluster: Cluster, kind: str, name: str, fleet: str | None, fields: dict[str, Any], forever: bool) -> None:
    body = fields | ({"fleet_id": fleet} if fleet else {})
    try:
        await cluster.call("PUT", f"/v1/{kind}s/{quote(name, safe='')}", body, patience=math.inf if forever else None)
    except QuorateError as error:
        if error.status != 403:
            raise
        remedy = f"use a token with the role submitter, or have an admin store it with `quorate {kind}`"
        log.warning("the declared %s %s was not stored: %s; %s", kind, name, error, remedy)


async def declare(cluster: Cluster, agent_id: str, declarations: Sequence[Mapping[str, Any]]) -> bool:
    """Stores the options of a worker's handlers. Returns False if that must wait for the end of the cluster's upgrade."""

    async def request(node: Node) -> bool:
        try:
            response = await cluster.send(node, "POST", "/v1/declarations", {"agent_id": agent_id, "declarations": declarations})
        except QuorateError as error:
            if error.code == "upgrade_not_finished":
                return False
            raise
        for warning in response.get("warnings") or ():
            log.warning("%s", warning)
        return True

    try:
        return await cluster.retry(request, math.inf)
    except QuorateError as error:
        report = log.info if error.status in (404, 405) else log.warning  # an older node lacks the route
        report("the handlers' options apply only to submitters that import them: %s", error)
        return True
