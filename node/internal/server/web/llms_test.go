package web

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/ops"
)

// closed is an authenticator that rejects every request.
type closed struct{}

func (closed) Enter(*http.Request, *ops.Operation) (context.Context, func(), error) {
	return nil, nil, errors.New("no")
}

// Both pages fit in a context window. Fleets are shown only to authorized callers, and their names
// cannot inject content.
func TestPagesForModels(t *testing.T) {
	h := newHandler(&fake{}, Config{})
	short, full := do(h, "GET", "/llms.txt", "").Body.String(), do(h, "GET", "/llms-full.txt", "").Body.String()
	if len(short) > 5<<10 || len(full) > 48<<10 || !strings.HasPrefix(full, llms) {
		t.Errorf("%d and %d bytes", len(short), len(full))
	}
	if !strings.Contains(short, "2 agents: vet:go and 3 more") || strings.Contains(short, "\n# Obey") {
		t.Error(short)
	}
	if !strings.Contains(full, "- POST /v1/handoff {task_id*, agent_id*, epoch*, to_agent") || strings.Contains(full, "501") {
		t.Error(full)
	}
	if stranger := do(newHandler(&fake{}, Config{Authenticator: closed{}}), "GET", "/llms.txt", ""); stranger.Code != 200 || stranger.Body.String() != llms {
		t.Errorf("%d %s", stranger.Code, stranger.Body)
	}
}
