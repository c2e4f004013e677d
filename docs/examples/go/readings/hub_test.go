//go:build integration || e2e

package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// testHub is a hub whose worker counts the arrivals of each reading. Unlike storeBatch, it hides no repeat.
type testHub struct {
	node     *node.Node
	linkFile string
	arrived  chan struct{} // signalled after each batch

	mu       sync.Mutex // guards the fields below
	arrivals []uint8    // by the reading's number
	batches  int
}

func startHub(t *testing.T, cfg node.Config) *testHub {
	cfg.BootstrapExpect = 1
	cfg.Shards = 1
	cfg.Logger = quiet
	n, err := node.Open(cfg)
	check(t, err)
	t.Cleanup(func() { check(t, n.Close()) })
	check(t, n.AwaitReady(t.Context()))
	c, err := n.Client(client.Config{})
	check(t, err)
	t.Cleanup(c.Close)
	added, err := c.AddSite(t.Context(), api.NewSite{Name: "shop", Pools: []string{"hq"}})
	check(t, err)
	address := n.APIAddr()
	if cfg.NoListen {
		address = "127.0.0.1:1" // the link uses the node's Dial
	}
	text, err := json.Marshal(map[string]any{"site": added.Name, "token": added.Token, "addresses": []string{"http://" + address}})
	check(t, err)
	h := &testHub{node: n, linkFile: filepath.Join(t.TempDir(), "shop.link"), arrived: make(chan struct{}, 1)}
	check(t, os.WriteFile(h.linkFile, text, 0o600))
	count := func(_ context.Context, task *client.Task) (any, error) {
		numbers, err := numbersIn(task.Input)
		if err != nil {
			t.Error(err)
		}
		h.count(numbers)
		return nil, nil
	}
	background(t, func(ctx context.Context) error {
		return c.WorkWith(ctx, client.WorkConfig{Manifest: hubManifest, Handler: count, Concurrency: 64})
	})
	return h
}

func (h *testHub) count(numbers []int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.batches++
	for _, n := range numbers {
		for len(h.arrivals) <= n {
			h.arrivals = append(h.arrivals, 0)
		}
		h.arrivals[n]++
	}
	select {
	case h.arrived <- struct{}{}:
	default:
	}
}

func (h *testHub) arrivalsOf(n int) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n >= len(h.arrivals) {
		return 0
	}
	return int(h.arrivals[n])
}

// await waits for the readings whose numbers are at least start, and less than end.
func (h *testHub) await(t *testing.T, start, end int) {
	t.Helper()
	const timeout = 5 * time.Minute
	for n := start; n < end; n++ {
		for h.arrivalsOf(n) == 0 {
			select {
			case <-h.arrived:
			case <-time.After(timeout):
				t.Fatalf("reading %d is missing, and no batch has arrived for %v", n, timeout)
			}
		}
	}
}

func (h *testHub) checkNoRepeat(t *testing.T) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	for n, arrivals := range h.arrivals {
		if arrivals > 1 {
			t.Fatalf("reading %d arrived %d times, want once", n, arrivals)
		}
	}
}
