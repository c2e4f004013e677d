"""Tells a node's responses from a reverse proxy's own pages, which may have any status.

Before a worker has registered, such a page indicates a wrong address. Afterwards it is an outage: it neither rejects nor
acknowledges a request. A node's error has a layer and a code. Its other responses have a request ID, but a proxy may
remove that header or add its own, so the body alone decides for the operations that grant, renew or end a lease.
"""

import re

REQUEST_ID = "x-request-id"
NODE_FIELDS = frozenset(("task_id", "tasks", "leases", "outcomes", "agent_id", "epoch"))
LEASE_OPERATION = re.compile(r"/v1/(leases(/\w+)?|tasks/\w+/(start|renew|complete|fail|release))")
TRANSIENT = {429: "later", 502: "same_key", 503: "same_key", 504: "same_key"}
OVERSIZED = (413, 414, 431)  # a proxy rejects such a request every time


def outage_status(status: int) -> int:
    """Returns the status that a worker gives a page, so that no caller takes it for a node's 404 or 409."""
    return status if status in TRANSIENT or status in OVERSIZED else 502
