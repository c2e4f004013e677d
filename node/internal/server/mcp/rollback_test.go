package mcp

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestHandleOfARollback(t *testing.T) {
	for _, tc := range []struct{ state, cause, status string }{
		{"rolling_back", "cancelled", "working"},
		{"rolled_back", "cancelled", "cancelled"},
		{"rolled_back", "failed", "completed"},
		{"failed", "cancelled", "completed"},
	} {
		h := handleOf(&api.Task{State: tc.state, TaskTxn: api.TaskTxn{UndoCause: tc.cause}}, "complete")
		if h.Status != tc.status || h.Status == "completed" && !h.Result.IsError {
			t.Errorf("%s after %s: got %+v, want %s without a successful result", tc.state, tc.cause, h, tc.status)
		}
	}
}
