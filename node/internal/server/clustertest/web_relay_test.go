//go:build integration

package clustertest_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The relay of gateways and quorate local waits for a long poll, but not for a frozen node.
func TestRelayDetectsAFrozenNode(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("a", "x:y")
		relay := client.NewRelay(c.URLs, nil)
		relay.SetDial(c.NewHost().Dial)
		poll := func() (time.Duration, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://cluster/v1/leases", strings.NewReader(`{"agent_id":"a","wait_seconds":30}`))
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("Content-Type", "application/json")
			start := time.Now()
			resp, err := relay.RoundTrip(r)
			if err == nil {
				resp.Body.Close()
			}
			return time.Since(start), err
		}
		if took, err := poll(); err != nil || took < 30*time.Second {
			t.Errorf("a long poll ended after %v: %v", took, err)
		}
		c.Nodes[0].Host.Unplug()
		defer c.Nodes[0].Host.Plug()
		if took, err := poll(); err == nil || took > 15*time.Second {
			t.Errorf("a request to the frozen node ended after %v: %v", took, err)
		}
		if took, err := poll(); err != nil || took < 30*time.Second {
			t.Errorf("the retry ended after %v: %v", took, err)
		}
	})
}
