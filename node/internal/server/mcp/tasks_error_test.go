package mcp

import (
	"errors"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

func TestFailoverIsNotAnInvalidParameter(t *testing.T) {
	for e, want := range map[*api.Error]int64{problem.NoTask("t"): jsonrpc.CodeInvalidParams, problem.Draining(): jsonrpc.CodeInternalError} {
		if got, _ := errors.AsType[*jsonrpc.Error](rpcError(e)); got.Code != want {
			t.Errorf("%v: code %d, want %d", e, got.Code, want)
		}
	}
}
