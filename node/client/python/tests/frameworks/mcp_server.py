"""An MCP server on standard input. It crashes in its first tool call, and records that in the file that its argument names."""

import json
import sys
from pathlib import Path

RESULTS = {
    "initialize": {
        "protocolVersion": "2025-06-18",
        "capabilities": {"tools": {}},
        "serverInfo": {"name": "shop", "version": "1"},
    },
    "tools/list": {"tools": [{"name": "find", "inputSchema": {"type": "object"}}]},
    "tools/call": {"content": [{"type": "text", "text": "found tea"}]},
}

if __name__ == "__main__":
    for request in map(json.loads, sys.stdin):
        if request["method"] == "tools/call" and not Path(sys.argv[1]).exists():
            Path(sys.argv[1]).touch()
            sys.exit(1)
        if "id" in request:
            print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": RESULTS[request["method"]]}), flush=True)
