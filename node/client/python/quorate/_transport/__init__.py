"""Connections and requests to the cluster, and the classification of network errors.

Files:
    cluster           sends a request, with discovery of nodes, failover, retries and response timeouts
    link              the I/O thread on which all requests run, and an app's Cluster in each process
    http              the HTTP/1.1 client
    pool              reuses and limits the connections to one address
    dial              opens a connection, directly or through a forward proxy
    forward_proxy     reads HTTPS_PROXY, HTTP_PROXY and NO_PROXY
    tls               verifies a node by system roots, a CA file or a pinned fingerprint
    token             the current token, and its reloading after a rotation
    foreign           tells a node's responses from a reverse proxy's error pages
    idempotency_keys  retries a submission whose key the SDK has generated
    batches           the size limits of a request with many items
    pacing            timeouts that tell a slow node from a worker that is short of CPU time
    outages           decides whether a program's error is an outage or a rate limit: HTTP statuses, Retry-After, timeouts
    client_errors     the same for the errors of database, gRPC, AWS, MCP and model clients

It may import _core and _introspection.
"""
