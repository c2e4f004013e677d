//go:build integration

package clustertest_test

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestClientAwaitsLongOperationsWhileTheNodeResponds(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		url, host := c.Mock(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/healthz" {
				return
			}
			_, _ = io.Copy(io.Discard, r.Body)
			select {
			case <-time.After(2 * time.Minute):
			case <-r.Context().Done():
			case <-ctx.Done():
			}
		}))
		cl := c.Client(client.Config{URLs: []string{url}, OnlyURLs: true, Patience: 5 * time.Second})
		for name, err := range map[string]error{
			"purge":        nodetest.Err(cl.PurgeFleet(ctx, "large")),
			"offboard":     nodetest.Err(cl.Offboard(ctx, api.OffboardRequest{})),
			"erase":        nodetest.Err(cl.Erase(ctx, "task", "request 7")),
			"keyed delete": nodetest.Err(cl.DeleteKeyed(ctx, api.KeyedDelete{Erase: true})),
		} {
			if err != nil {
				t.Errorf("%s: got %v, want the response after two minutes", name, err)
			}
		}

		began := time.Now()
		time.AfterFunc(20*time.Second, host.Unplug)
		_, err := cl.PurgeFleet(ctx, "large")
		if took := time.Since(began); !errors.Is(err, client.ErrNoAnswer) || took > 90*time.Second {
			t.Errorf("silent node: got %v after %v, want ErrNoAnswer within 90 s", err, took)
		}
	})
}
