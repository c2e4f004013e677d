package durable

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// firstProcessHeader returns the header with which a new worker opens its session.
func firstProcessHeader(t *testing.T, cfg Config) string {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	headers := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/agents/a/session" && ctx.Err() == nil {
			headers <- r.Header.Get(api.ProcessHeader)
			stop()
		}
	}))
	defer server.Close()
	cfg.Connection = client.Connection{URLs: []string{server.URL}}
	app, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer app.client.Close()
	(&worker{app: app, id: "a"}).keepSession(ctx, nil)
	return <-headers
}

func TestWorkerIdentifiesItsProcessOnlyOnRequest(t *testing.T) {
	if got := firstProcessHeader(t, Config{}); got != "" {
		t.Errorf("by default, the header is %q; want none", got)
	}
	if got := firstProcessHeader(t, Config{IdentifyProcess: true}); got == "" {
		t.Error("with IdentifyProcess, the session has no header")
	}
}
