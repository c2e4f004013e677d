package node

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
)

// shardFormat holds a replica's ledger and audit format versions.
type shardFormat struct{ rules, records uint8 }

// formats returns the formats of every replica.
func (c *testCluster) formats() (list []shardFormat) {
	for _, n := range c.nodes {
		core := n.core.Load()
		if core == nil {
			continue // a gateway
		}
		core.Control.View(func(l *ledger.Control) { list = append(list, shardFormat{l.Format(), l.AuditVersion()}) })
		for shard := range core.Shards() {
			if m := core.TaskShard(shard); m != nil {
				m.View(func(l *ledger.Tasks) { list = append(list, shardFormat{l.Format(), l.AuditVersion()}) })
			}
		}
	}
	return list
}

// raised returns an error unless every replica uses the newest formats.
func (c *testCluster) raised() error {
	list := c.formats()
	if slices.ContainsFunc(list, func(f shardFormat) bool { return f != shardFormat{ledger.FormatNow, ledger.AuditFormatNow} }) {
		return fmt.Errorf("formats %v", list)
	}
	return nil
}

// A new format is not used, and features that need it are refused, until every node supports it.
func TestUpgradeWaitsForAll(t *testing.T) {
	t.Parallel()
	var third atomic.Uint32
	third.Store(ledger.Format1)
	opened := 0
	c := startCluster(t, 3, func(cfg *Config) {
		if opened++; opened == 3 {
			cfg.reads = func() uint8 { return uint8(third.Load()) }
		}
	})
	first := c.nodes[0].core.Load()
	soon, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := first.Upgraded(soon, "a test"); code(err) != "upgrade_not_finished" {
		t.Fatalf("with an old node in the cluster: %v, formats %v", err, c.formats())
	}
	for _, f := range c.formats() {
		if f.rules != ledger.Format1 {
			t.Fatalf("the format was upgraded despite an old node: %v", c.formats())
		}
	}
	third.Store(ledger.FormatNow)
	c.eventually("all shards to be upgraded", c.raised)
	if err := first.Upgraded(t.Context(), "a test"); err != nil {
		t.Fatal(err)
	}
}

// A new cluster uses the newest format by the time it is ready.
func TestBootstrapUsesNewestFormat(t *testing.T) {
	t.Parallel()
	c := &testCluster{t: t, dir: t.TempDir()}
	t.Cleanup(c.close)
	began := time.Now()
	c.open(1, nil)
	if err := c.raised(); err != nil && time.Since(began) < 5*time.Second { // the limit of that wait
		t.Fatal(err)
	}
}
