package main

import (
	"context"
	"encoding/json"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/rogpeppe/go-internal/testscript"
)

func init() { commands["tool"] = callTool }

// callTool implements "tool NAME JSON": it calls an MCP tool and prints the result.
func callTool(ts *testscript.TestScript, _ bool, args []string) {
	ctx, cancel := context.WithTimeout(context.Background(), stuckAfter)
	defer cancel()
	session, err := sdk.NewClient(&sdk.Implementation{Name: "test"}, nil).Connect(ctx,
		&sdk.StreamableClientTransport{Endpoint: ts.Getenv("QUORATE_API") + "/mcp", DisableStandaloneSSE: true}, nil)
	ts.Check(err)
	defer session.Close()
	result, err := session.CallTool(ctx, &sdk.CallToolParams{Name: args[0], Arguments: json.RawMessage(args[1])})
	ts.Check(err)
	out := json.NewEncoder(ts.Stdout())
	out.SetIndent("", "  ")
	ts.Check(out.Encode(result.StructuredContent))
}
