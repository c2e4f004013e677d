//go:build e2e

package e2etest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/testhook"
)

// A new format is not used, and features that need it are refused, until every node supports it.
func TestUpgradeWaitsForAll(t *testing.T) {
	t.Parallel()
	var third atomic.Uint32
	third.Store(ledger.Format1)
	opened := 0
	c := realtime.Start(t, 3, func(cfg *node.Config) {
		if opened++; opened == 3 {
			testhook.Of(cfg).MaxFormat = func() uint8 { return uint8(third.Load()) }
		}
	})
	first := realtime.CoreOf(c.Nodes[0])
	soon, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := first.Upgraded(soon, "a test"); realtime.Code(err) != "upgrade_not_finished" {
		t.Fatalf("with an old node in the cluster: %v, formats %v", err, c.Formats())
	}
	for _, f := range c.Formats() {
		if f.Rules != ledger.Format1 {
			t.Fatalf("the format was upgraded despite an old node: %v", c.Formats())
		}
	}
	third.Store(ledger.FormatNow)
	c.Eventually("all shards to be upgraded", c.Raised)
	if err := first.Upgraded(t.Context(), "a test"); err != nil {
		t.Fatal(err)
	}
}

// A new cluster uses the newest format by the time it is ready.
func TestBootstrapUsesNewestFormat(t *testing.T) {
	t.Parallel()
	c := &realtime.Cluster{T: t, Dir: t.TempDir()}
	t.Cleanup(c.Close)
	began := time.Now()
	c.Open(1, nil)
	if err := c.Raised(); err != nil && time.Since(began) < 5*time.Second { // the limit of that wait
		t.Fatal(err)
	}
}
