package client

import (
	"context"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest/memnet"
)

// A request waits for a slow node, but not for a frozen one.
func TestRelayDetectsAFrozenNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const longPoll = time.Minute
		network := memnet.New()
		defer network.Close()
		var hosts []*memnet.Host
		var urls []string
		for range 2 {
			host := network.NewHost()
			l, err := host.Listen("tcp", ":0")
			if err != nil {
				t.Fatal(err)
			}
			s := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				if r.Method == http.MethodPost {
					select {
					case <-time.After(longPoll):
					case <-r.Context().Done():
					}
				}
			})}
			go func() { _ = s.Serve(l) }()
			defer s.Close()
			hosts, urls = append(hosts, host), append(urls, "http://"+l.Addr().String())
		}
		relay, proxy := NewRelay(func() []string { return urls }, nil), network.NewHost()
		relay.SetDial(proxy.Dial)
		defer relay.next.CloseIdleConnections()

		if status, err := relayed(t.Context(), relay, http.MethodPost); status != http.StatusOK {
			t.Errorf("a long poll got status %d, error %v", status, err)
		}
		hosts[0].Unplug()
		ctx, cancel := context.WithTimeout(t.Context(), 3*relayProbeInterval)
		defer cancel()
		if _, err := relayed(ctx, relay, http.MethodPost); err == nil || ctx.Err() != nil {
			t.Errorf("a request to the frozen node ended with %v", err)
		}
		if status, err := relayed(t.Context(), relay, http.MethodPost); status != http.StatusOK {
			t.Errorf("the retry got status %d, error %v", status, err)
		}
	})
}
