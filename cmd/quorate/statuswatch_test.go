package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// picture returns a cluster status with many problems and very long names.
func picture() api.Cluster {
	long := strings.Repeat("界e\u0301", 60)
	c := api.Cluster{Cluster: "prod\x1b[2J", NodeID: "n1", Phase: "member", Tasks: map[string]int{"unknown": 1, "awaiting_approval": 2, "failed": 3, "running": 4, "ready": 5},
		Agents: map[string]int{api.AgentHealthy: 40, api.AgentUnresponsive: 1}, Shards: []api.ShardStatus{{Shard: 2, Kind: "tasks"}},
		Nodes: []api.NodeStatus{{NodeID: "n1", State: "alive", Disk: &api.DiskStatus{Low: true}}, {NodeID: long, State: "unreachable"}}}
	for i := range 60 {
		c.Queue = append(c.Queue, api.QueueStatus{Capability: fmt.Sprint("build:", i, long), Queued: i, OldestSeconds: 100})
	}
	return c
}

// The status always fits the screen and lists the most severe problems first.
func TestSnapshotFitsTheScreen(t *testing.T) {
	g := &statusSnapshot{Cluster: picture(), at: time.Now(), err: context.DeadlineExceeded}
	for _, size := range [][2]int{{80, 24}, {40, 10}, {200, 60}, {20, 5}} {
		lines := g.lines(io.Discard, size[0], size[1], time.Now())
		if len(lines) > size[1] {
			t.Errorf("%d lines on %v", len(lines), size)
		}
		for _, l := range lines {
			if width(l) > size[0] || strings.Contains(l, "\x1b") {
				t.Errorf("%v: %q takes %d", size, l, width(l))
			}
		}
	}
	text := strings.Join(g.lines(io.Discard, 80, 24, time.Now()), "\n")
	last := 0
	for _, want := range []string{"1 of 2 nodes", "No node reachable since", "shard 2 has no leader", "is unreachable", "1 task is in doubt", "2 tasks are awaiting approval", "TASKS   5 queued   4 running   no data for shard 2", "more lines"} {
		at := strings.Index(text, want)
		if at < last {
			t.Errorf("%q is missing, or too early:\n%s", want, text)
		}
		last = max(at, last)
	}
	if got := clip("\x1b[31mabcdef\x1b[0m", 4); got != "\x1b[31mabc…\x1b[0m" {
		t.Errorf("%q", got)
	}
}

// Without a terminal, each change is printed once, even across a failover.
func TestStatusWatchFailsOver(t *testing.T) {
	if testing.Short() {
		t.Skip("waits several seconds for real timeouts")
	}
	t.Parallel()
	var ready atomic.Int64
	node := func(id string) *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			c := api.Cluster{Cluster: "c", NodeID: id, Phase: "member", Tasks: map[string]int{"ready": int(ready.Load())},
				Shards: []api.ShardStatus{{Leader: "n1", Applied: uint64(time.Now().UnixNano())}}}
			_ = json.NewEncoder(w).Encode(c)
		}))
		t.Cleanup(s.Close)
		return s
	}
	one, two := node("n1"), node("n2")
	from, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	ctx, stop := context.WithCancel(t.Context())
	c := statusCmd{Watch: true, Every: minWatchInterval}
	c.API, c.Patience = []string{one.URL, two.URL}, time.Minute
	ended := make(chan error, 1)
	go func() { ended <- c.watch(ctx, console{out: out}); out.Close() }()
	var seen strings.Builder
	await := func(want string) {
		t.Helper()
		_ = from.SetReadDeadline(time.Now().Add(time.Minute))
		for b := make([]byte, 4096); !strings.Contains(seen.String(), want); {
			n, err := from.Read(b)
			if seen.Write(b[:n]); err != nil {
				t.Fatalf("no %q in %s", want, &seen)
			}
		}
	}
	await("TASKS   0 queued")
	one.Close()
	ready.Store(7)
	await("reported by n2")
	await("TASKS   7 queued")
	two.Close()
	await("No node reachable since")
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if n := strings.Count(seen.String(), "TASKS"); n != 3 {
		t.Errorf("printed the status %d times, want 3:\n%s", n, &seen)
	}
	c.Every = time.Millisecond
	if err := c.watch(t.Context(), console{out: io.Discard}); err == nil {
		t.Error("a polling interval of 1ms was accepted")
	}
}
