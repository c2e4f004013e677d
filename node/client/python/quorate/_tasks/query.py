"""Listing, counting and changing the tasks that a filter selects."""

import re
import time
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Literal
from urllib.parse import urlencode

from .._core.options import checked_customer, seconds
from .._query import BulkResult
from .._transport.link import Link

MAX_PAGE = 1000
MAX_EXAMPLES = 8
_TIME_FILTERS = ("since", "until", "finished_since", "finished_until")
_ALIASES = {"session": "session_id"}  # as in a submission

FilterValue = str | bool | datetime | timedelta | Sequence[str]
BulkVerb = Literal["cancel", "retry", "dismiss", "purge"]


def _text(value: FilterValue) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, datetime):
        return value.astimezone(UTC).isoformat()
    if isinstance(value, list | tuple):
        return ",".join(value)
    return str(value)


def _ages(filters: Mapping[str, FilterValue]) -> dict[str, float]:
    """Returns the seconds of each time filter that is an age, and not a date or time."""
    return {
        name: seconds(value)
        for name in _TIME_FILTERS
        if (value := filters.get(name, "")) != "" and isinstance(value, str | timedelta) and not re.match(r"\d{4}-", str(value))
    }


def _encode(link: Link, filters: Mapping[str, FilterValue], now: float) -> dict[str, str]:
    if "customer" in filters:  # a missing ID must not select the tasks of all customers
        checked_customer(filters["customer"])
    times = {name: datetime.fromtimestamp(now - age, UTC) for name, age in _ages(filters).items()}
    if "session" in filters and "session_id" in filters:
        raise ValueError("session and session_id are the same filter; pass one of them")
    return ({"fleet_id": link.fleet} if link.fleet else {}) | {
        _ALIASES.get(name, name): _text(times.get(name, value)) for name, value in filters.items()
    }


async def list_tasks(link: Link, limit: int, filters: Mapping[str, FilterValue]) -> list[dict[str, Any]]:
    query = _encode(link, filters, time.time())
    tasks: list[dict[str, Any]] = []
    while len(tasks) < limit:
        query["limit"] = str(min(limit - len(tasks), MAX_PAGE))
        page = await link.cluster.call("GET", f"/v1/tasks?{urlencode(query)}")
        tasks += page["tasks"] or ()
        if not page.get("next_cursor"):
            break
        query["cursor"] = page["next_cursor"]
    return tasks


async def count_tasks(link: Link, filters: Mapping[str, FilterValue]) -> int:
    if "partial" in filters:
        raise ValueError("a count is always exact; omit partial, or request /v1/task-count with app.request")
    query = _encode(link, filters, time.time())
    while True:
        page = await link.cluster.call("GET", f"/v1/task-count?{urlencode(query)}")
        if not page.get("next_cursor"):
            return int(page["count"])
        query["cursor"] = page["next_cursor"]


class Bulk:
    """The pages of one bulk operation. The caller drives them, so that its progress function does not run on the I/O loop."""

    def __init__(self, link: Link, body: dict[str, Any], filters: Mapping[str, FilterValue]) -> None:
        if empty := [name for name, value in filters.items() if not value]:
            raise ValueError(f"the filter {empty[0]} is empty or false, so it would match every task; give it a value or omit it")
        if paging := sorted(filters.keys() & {"limit", "cursor", "newest", "last"}):
            raise ValueError(f"a bulk operation changes every match; omit {paging[0]}, and narrow the filters instead")
        if not filters and not body["all"]:  # the cluster would take the app's fleet for a filter
            raise ValueError("no filter is given; pass one, or all=True")
        self._link = link
        self._body = body
        # Ages count from the dry run, or its confirmation would select other tasks. The cutoff carries that time.
        began = body["cutoff"].rpartition(":")[0] or str(time.time_ns() // 1_000_000)
        self._prefix = f"{began}:" if _ages(filters) else ""
        self._query = _encode(link, filters, int(began) / 1000)
        self.total = BulkResult(body["cutoff"])
        self.is_finished = False

    async def advance(self) -> BulkResult:
        """Without a cutoff, the first call only fetches one, so that the caller has it before anything changes."""
        total = self.total
        is_probe = not total.cutoff and not self._body["dry_run"]
        body = self._body | {"cutoff": total.cutoff.rpartition(":")[2], "dry_run": is_probe or self._body["dry_run"]}
        page = await self._link.cluster.call("POST", f"/v1/task-bulk?{urlencode(self._query)}", body)
        if is_probe:
            self.total = BulkResult(self._prefix + page["cutoff"])
            return self.total
        skipped = dict(total.skipped)
        for skip in page.get("skipped", ()):
            known = skipped.get(skip["code"], skip | {"count": 0, "task_ids": []})
            examples = (known["task_ids"] + skip["task_ids"])[:MAX_EXAMPLES]
            skipped[skip["code"]] = known | {"count": known["count"] + skip["count"], "task_ids": examples}
        counts = {name: getattr(total, name) + page.get(name, 0) for name in ("matched", "done", "children", "dismissed")}
        self.total = BulkResult(self._prefix + page["cutoff"], skipped=skipped, **counts)
        self._query["cursor"] = page.get("next_cursor", "")
        self.is_finished = not self._query["cursor"]
        return self.total
