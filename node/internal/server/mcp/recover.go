package mcp

import (
	"context"
	"log/slog"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
)

// recoverPanics turns a panic in any method into an error response. The SDK calls handlers on its
// own goroutines, which the HTTP server's recovery does not cover.
func recoverPanics(log *slog.Logger) sdk.Middleware {
	return func(next sdk.MethodHandler) sdk.MethodHandler {
		return func(ctx context.Context, method string, req sdk.Request) (out sdk.Result, err error) {
			if p := contain.Run(log, "MCP request", func() { out, err = next(ctx, method, req) }); p != nil {
				return nil, rpcError(problem.Internal(p))
			}
			return out, err
		}
	}
}
