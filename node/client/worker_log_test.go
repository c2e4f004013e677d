package client

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// failingRoute fails at its first node, and ends the worker at the second.
type failingRoute struct {
	route
	failedOver bool
}

func (r *failingRoute) open(context.Context) (Link, error) {
	if r.failedOver {
		return nil, api.Errorf(403, 7, "token_refused", api.RetryNo, "the token is revoked")
	}
	return nil, errors.New("connection reset")
}

func (r *failingRoute) node() string {
	if r.failedOver {
		return "second"
	}
	return "first"
}

func (r *failingRoute) classify(err error) error { return err }
func (r *failingRoute) next()                    { r.failedOver = true }
func (r *failingRoute) alone() bool              { return false }

func TestReconnectLogNamesTheFailedNode(t *testing.T) {
	var out bytes.Buffer
	w := idle(t, WorkConfig{Logger: slog.New(slog.NewTextHandler(&out, nil))})
	if err := w.run(t.Context(), &failingRoute{}); err == nil {
		t.Fatal("got no error, want that of the second node")
	}
	if want := `node=first error="connection reset"`; !strings.Contains(out.String(), want) {
		t.Errorf("got the log %q, want %q in it", out.String(), want)
	}
}
