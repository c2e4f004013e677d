package durable

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// failingResend refuses its first request with a limit, and fails the second.
type failingResend struct {
	fail    func() error
	refused bool
}

func (f *failingResend) RoundTrip(*http.Request) (*http.Response, error) {
	if f.refused {
		return nil, f.fail()
	}
	f.refused = true
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{waitHeader: {"limit"}, "Retry-After-Ms": {"1000"}}, Body: http.NoBody}, nil
}

func TestOnlyTheCallerAbandonsAWaitInPlace(t *testing.T) {
	c, err := client.New(client.Config{URLs: []string{"http://node.invalid"}}) // it sends nothing
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for cause, wantAbandoned := range map[string]bool{"a cancellation": true, "a dial timeout": false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			node := &failingResend{fail: func() error {
				if wantAbandoned {
					cancel()
					return ctx.Err()
				}
				return &net.OpError{Op: "dial", Err: context.DeadlineExceeded}
			}}
			caller := &scope{run: &run{Holder: client.Holder{Context: t.Context(), Lease: &api.Lease{}}}}
			caller.toolRan.Store(true)
			request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://node.invalid/v1/proxy/crm/mcp", strings.NewReader("{}"))
			if err != nil {
				t.Fatal(err)
			}
			transport := &proxyTransport{client: c, proxy: client.Proxy{HTTPClient: &http.Client{Transport: node}}}
			_, err = transport.sendUntilAdmitted(request, caller)
			if got := caller.abandonedWait(err) != nil; got != wantAbandoned {
				t.Errorf("%s (%v): the wait is abandoned: got %t, want %t", cause, err, got, wantAbandoned)
			}
		})
	}
}
