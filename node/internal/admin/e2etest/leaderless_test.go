//go:build e2e

package e2etest_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/problem"
)

// A node that stays leaderless logs its raft state once, and logs when a leader returns.
func TestLeaderlessShardIsExplained(t *testing.T) {
	var h route.Leaderless
	led := map[uint32]uint64{1: 7}
	leader := func(s uint32) uint64 { return led[s] }
	began := time.Now()
	want := func(after time.Duration, due, back int) {
		t.Helper()
		if d, b := h.Check(began.Add(after), 2, leader); len(d) != due || len(b) != back {
			t.Errorf("after %v: due %v, back %v", after, d, b)
		}
	}
	want(0, 0, 0)
	want(route.LeaderlessAfter-1, 0, 0)
	want(route.LeaderlessAfter, 1, 0)
	want(2*route.LeaderlessAfter, 0, 0) // reported only once
	led[0] = 7
	want(2*route.LeaderlessAfter, 0, 1)
	led[0] = 0
	want(3*route.LeaderlessAfter, 0, 0)
	led[0] = 7 // back before the threshold
	want(3*route.LeaderlessAfter+1, 0, 0)

	t.Parallel()
	var log realtime.SyncBuffer
	c := realtime.Start(t, 3, func(cfg *node.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	last := realtime.CoreOf(c.Nodes[2])
	for _, n := range c.Nodes[:2] {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	}
	c.Nodes = c.Nodes[2:]
	c.Eventually("why", func() error {
		if last.Health.Ready() == nil {
			return problem.NoLeader(0)
		}
		return nil
	})
	why := last.Members.WhyLeaderless(1)
	for _, part := range []string{"term ", "vote ", "heard from: ", "disk stalled false", "n1 down since", "n2 down since", "requests for votes held: "} {
		if !strings.Contains(why, part) {
			t.Errorf("%q is missing in %q", part, why)
		}
	}
	c.Eventually("the diagnosis in the log", func() error {
		if !strings.Contains(log.String(), "no leader: raft State") {
			return problem.NoLeader(0)
		}
		return nil
	})
	t.Log(why)
}
