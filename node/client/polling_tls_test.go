package client

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// A proxy without HTTP/2 rejects that protocol with a TLS alert, which is no certificate error.
func TestWorkerStartsDuringTLSProxyPages(t *testing.T) {
	const outageRequests = 8
	var requests atomic.Int32
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		status := http.StatusBadGateway
		if requests.Add(1) > outageRequests {
			status = http.StatusNotFound
		}
		w.Header().Set("Server", "nginx")
		http.Error(w, "<html>", status)
	}))
	defer proxy.Close()
	c, err := New(Config{URLs: []string{proxy.URL}, TLS: proxy.Client().Transport.(*http.Transport).TLSClientConfig})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	manifest := api.Manifest{AgentID: "a", Capabilities: []api.Capability{{Action: "a", Target: "b"}}}
	err = c.Work(ctx, manifest, func(context.Context, *Task) (any, error) { return true, nil })
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != "unexpected_answer" || e.Status != http.StatusNotFound {
		t.Errorf("Work returned %v; want it to wait out status 502 and report status 404", err)
	}
}
