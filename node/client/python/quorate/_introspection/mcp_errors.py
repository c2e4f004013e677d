"""Recovers the error with which an MCP client has cancelled a handler.

The client sends HTTP requests in a task group, so a failed request cancels the task that has opened the connection.
The OpenAI Agents SDK then only logs the group's error, and the handler would end with a bare CancelledError.
"""

import asyncio
import traceback
from typing import Any


def note_end(scope: object, task: asyncio.Task[Any]) -> None:
    """scope is that of lineage.py, and keeps the error for as long as the attempt exists."""
    error = getattr(task, "_exception", None)  # exception() would silence the warning about an error that nothing reads
    frames = traceback.walk_tb(error.__traceback__) if error else ()
    if any(frame.f_globals.get("__name__") == "mcp.client.streamable_http" for frame, _ in frames):
        vars(scope)["mcp_error"] = error


def latest_error(scope: object) -> BaseException | None:
    return vars(scope).get("mcp_error")
