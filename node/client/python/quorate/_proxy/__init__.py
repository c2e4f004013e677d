"""Model and tool calls through the cluster's credential proxy. Forward (web) proxies are in _transport.

Files:
    settings         t.proxy and app.proxy: the URL, token, headers and HTTP clients for a provider's SDK
    calls            sends one request, with the task API key and the headers that name its task and step
    httpx_transport  the transport behind those HTTP clients, for httpx and httpx2
    mcp_calls        connects each request of a shared MCP session to its caller
    tool_waits       ends the attempt while a tool call waits for an approval or a limit, and warns if it cannot wait
    tool_resends     repeats a call in place until a limit admits it
    wait_checks      asks the proxy whether the wait of a refused call is over

It may import _core, _introspection, _transport and _tasks.
"""
