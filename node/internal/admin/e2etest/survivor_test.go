//go:build e2e

package e2etest_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// A survivor of a large cluster may lack some shards. Restore names them and fails unless the loss
// is accepted. It then restores the other shards and recreates the lost ones empty.
func TestSurvivorWithoutAShard(t *testing.T) {
	t.Parallel()
	const lost = 2
	c := realtime.Start(t, 3, nil)
	kept := map[string]bool{}
	for i := range 20 {
		id := c.Submit(c.Nodes[0], api.TaskSpec{Action: "x", Target: "y", IdempotencyKey: fmt.Sprint(i)})
		if shardIn(t, id) == 1 {
			kept[id] = true
		}
	}
	if len(kept) == 0 || len(kept) == 20 {
		t.Fatalf("%d of 20 tasks are in shard 1", len(kept))
	}
	c.EqualLedgers()
	last := c.Nodes[2]
	for _, n := range c.Nodes[:2] {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	}
	c.Nodes = nil
	if err := realtime.CoreOf(last).Store.Drop(lost, true); err != nil {
		t.Fatal(err)
	}
	if err := last.Close(); err != nil {
		t.Error(err)
	}
	out := filepath.Join(c.Dir, "new")
	cfg := node.RestoreConfig{Survivor: filepath.Join(c.Dir, "n3"), DataDir: out, Now: time.Now(), Members: []node.RestoreMember{{NodeID: "n1", PeerAddr: "127.0.0.1:17701"}}}
	if _, err := node.Restore(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "no replica of shard 2 (of 3)") || !strings.Contains(err.Error(), "--accept-lost-shards") {
		t.Fatalf("restore without AcceptLost: %v", err)
	}
	if _, err := os.Stat(out); !os.IsNotExist(err) {
		t.Fatalf("a refused restore made %s: %v", out, err)
	}
	cfg.AcceptLost = true
	r, err := node.Restore(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Shards) != 3 || !r.Shards[lost].Lost || r.Shards[1].Lost || len(r.Survivor.Shards) != 1 || r.Survivor.Shards[0] != lost {
		t.Errorf("%+v of %+v", r.Shards, r.Survivor)
	}
	n, err := node.Open(node.Config{DataDir: out, NodeID: "n1", Cluster: c.Name(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", BootstrapExpect: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes = []*node.Node{n}
	c.Eventually("ready", n.Ready)
	for id := range kept {
		if x := c.Task(n, id); x.State != "queued" && x.State != "ready" && x.State != "submitted" {
			t.Errorf("%s is %s", id, x.State)
		}
	}
	fresh := map[uint32]bool{}
	for i := range 20 {
		id := c.Submit(n, api.TaskSpec{Action: "x", Target: "y", IdempotencyKey: fmt.Sprint("new", i)})
		fresh[shardIn(t, id)] = true
	}
	if !fresh[1] || !fresh[lost] {
		t.Errorf("new tasks are in %v", fresh)
	}
	records, err := n.Audit(t.Context(), api.AuditFilter{Shard: lost})
	records.Records = slices.DeleteFunc(records.Records, func(r api.Record) bool { return strings.HasSuffix(r.Verb, "format") })
	if err != nil || len(records.Records) == 0 || records.Records[0].Verb != "cluster_restored" {
		t.Errorf("the lost shard's ledger begins with %+v, %v", records.Records, err)
	}
	c.EqualLedgers()
}

func shardIn(t *testing.T, id string) uint32 {
	t.Helper()
	x, err := ledger.ParseTaskID(id)
	if err != nil {
		t.Fatal(err)
	}
	return x.Shard()
}
