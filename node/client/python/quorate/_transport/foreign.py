"""Tells a node's responses from a reverse proxy's own pages, which may have any status.

Before a worker has registered, such a page indicates a wrong address, unless it reports a server failure. Afterwards
every page is an outage: it neither rejects nor acknowledges a request.

A node's error has a layer and a code. Its other responses have a request ID, but a proxy may
remove that header or add its own, so the body alone decides for the operations that grant, renew or end a lease.
"""

import re

REQUEST_ID = "x-request-id"
NODE_FIELDS = frozenset(("task_id", "tasks", "leases", "outcomes", "agent_id", "epoch"))
LEASE_OPERATION = re.compile(r"/v1/(leases(/\w+)?|tasks/\w+/(start|renew|complete|fail|release))")
TRANSIENT = (429, 502, 503, 504)
UNSUPPORTED = (501, 505)  # another kind of server rejects the request every time
OVERSIZED = (413, 414, 431)  # a proxy rejects such a request every time


def outage_status(status: int) -> int:
    """Returns the status that a worker gives a page, so that no caller takes it for a node's 404 or 409."""
    return status if status in TRANSIENT or status in OVERSIZED else 502


def retry_of(status: int) -> str:
    """Returns the retry advice for a page."""
    if status == 429:
        return "later"
    return "same_key" if status >= 500 and status not in UNSUPPORTED else "no"
