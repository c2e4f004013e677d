//go:build e2e

package e2etest_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/testhook"
)

// A node that receives its replicas after records were archived can sign, prove and archive like
// the others. It fetches proofs of older records from them.
func TestArchiveOnNewReplica(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, func(cfg *node.Config) {
		realtime.QuickHealth(cfg)
		cfg.Shards, testhook.Of(cfg).LogRetain = 4, 4
		cfg.Logger = realtime.MemberLogger(t)
	})
	c.Eventually("placement", c.Placed)
	ctx := t.Context()
	fill(c, c.Nodes[0], 60)
	old := opened(c, c.Nodes[0])
	if _, err := c.Nodes[0].SetRecordRetention(ctx, api.RecordRetention{FleetID: "*", RecordsMillis: 1000}); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		archived(c, n, &old.Checkpoint)
	}
	n4 := c.Admit("n4")
	c.Eventually("four nodes, three replicas each", c.Placed)
	k := realtime.CoreOf(n4)
	shard := uint32(0)
	c.Eventually("a local shard that starts after the archived records", func() error {
		err := errors.New("none")
		for s := uint32(1); s < k.Shards(); s++ {
			if k.Store.Journal(s) == nil {
				continue
			}
			f, ferr := k.Audit.FloorHere(s)
			if head, _ := old.Head(s); ferr == nil && f.Records >= head.Size && f.Archive != "" && f.Node != "n4" {
				shard = s
				return nil
			}
			err = fmt.Errorf("shard %d begins at %+v: %w", s, f.Floor, errors.Join(ferr)) // the snapshot may still be in transit
		}
		return err
	})
	for i := range 20 {
		c.Submit(n4, api.TaskSpec{Action: "vet", Target: "go", SessionID: fmt.Sprint("s", i%4)})
	}
	var now proof.Signed
	for range 2 { // in the second round, each node extends an earlier checkpoint
		c.Eventually("a new key", func() error {
			if text, err := n4.AuditKeys(ctx); err != nil || len(strings.Fields(text)) != 4 {
				return fmt.Errorf("%q: %w", text, errors.Join(err))
			}
			return nil
		})
		for _, n := range c.Nodes {
			now = opened(c, n)
		}
	}
	for _, h := range old.Shards {
		p, err := k.Audit.Consistency(ctx, h.Shard, h.Size, now.Text())
		if err != nil {
			t.Fatalf("shard %d from %d: %v", h.Shard, h.Size, err)
		}
		if head, _ := now.Head(h.Shard); p.Check(h, head) != nil {
			t.Errorf("shard %d: no proof", h.Shard)
		}
	}
	checkNewReplica(c, n4, shard, &now)
}

// checkNewReplica checks that the new node's journals are intact and can be archived.
func checkNewReplica(c *realtime.Cluster, n4 *node.Node, shard uint32, now *proof.Signed) {
	t, ctx, k := c.T, c.T.Context(), realtime.CoreOf(n4)
	t.Helper()
	var b bytes.Buffer
	if err := n4.Export(ctx, map[uint32]uint64{}, &b); realtime.Code(err) != "not_there_yet" {
		t.Error(err)
	}
	if v, err := n4.VerifyLedger(ctx); err != nil || !v.OK {
		t.Errorf("%+v: %v", v, err)
	}
	for _, filter := range []api.AuditFilter{{Shard: int(shard)}, {Shard: int(shard), Verb: "submit"}, {Shard: -1, SessionID: "s1"}} {
		p, err := n4.Audit(ctx, filter)
		if err != nil || len(p.Records) == 0 || len(p.Archived) == 0 {
			t.Errorf("%+v: %d records, %+v: %v", filter, len(p.Records), p.Archived, err)
		}
	}
	archived(c, n4, &proof.Checkpoint{Shards: heldOf(k, now.Shards)})
	path := filepath.Join(k.Cfg.ArchiveDir, "*.zst")
	list, err := filepath.Glob(path)
	if err != nil || len(list) == 0 {
		t.Fatal(list, err)
	}
	for _, path := range list {
		if rep, err := merkle.VerifyArchive(files.FS{}, path); err != nil || rep.Shards[0].First == 1 && rep.Shards[0].Shard == shard {
			t.Errorf("%s: %+v: %v", path, rep, err)
		}
	}
}

// heldOf returns the heads of the shards that have a local replica.
func heldOf(n *realtime.Services, list []proof.Head) (out []proof.Head) {
	for _, h := range list {
		if n.Store.Journal(h.Shard) != nil {
			out = append(out, h)
		}
	}
	return out
}

// A cluster can be restored from a survivor whose oldest records were archived.
func TestArchiveRestored(t *testing.T) {
	t.Parallel()
	change := func(cfg *node.Config) { cfg.BootstrapExpect, cfg.Shards = 1, 1 }
	c := realtime.Start(t, 1, change)
	fill(c, c.Nodes[0], 4)
	old := opened(c, c.Nodes[0])
	if _, err := c.Nodes[0].SetRecordRetention(t.Context(), api.RecordRetention{FleetID: "*", RecordsMillis: 1000}); err != nil {
		t.Fatal(err)
	}
	archived(c, c.Nodes[0], &old.Checkpoint)
	fill(c, c.Nodes[0], 2)
	then := opened(c, c.Nodes[0])
	head, _ := then.Head(1)
	c.Close()
	out := filepath.Join(c.Dir, "new")
	r, err := node.Restore(t.Context(), node.RestoreConfig{Survivor: filepath.Join(c.Dir, "n1"), DataDir: out, Now: time.Now(), Members: []node.RestoreMember{{NodeID: "n1", PeerAddr: "127.0.0.1:17701"}}})
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Shards) != 2 || r.Shards[1].Records < head.Size {
		t.Errorf("%+v", r.Shards)
	}
	n, err := node.Open(node.Config{DataDir: out, NodeID: "n1", Cluster: c.Name(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", BootstrapExpect: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes = []*node.Node{n}
	c.Eventually("ready", n.Ready)
	fill(c, n, 2)
	now := opened(c, n)
	if p, err := n.Archived(t.Context()); err != nil || len(p.Archived) != 2 {
		t.Errorf("%+v: %v", p, err)
	}
	l, err := realtime.CoreOf(n).Audit.MerkleLog(1)
	if err != nil {
		t.Fatal(err)
	}
	if h, err := l.HeadAt(head.Size); err != nil || h != head {
		t.Errorf("tree head at the old size: %+v: %v", h, err)
	}
	if v, err := n.VerifyLedger(t.Context()); err != nil || !v.OK {
		t.Errorf("%+v: %v", v, err)
	}
	archived(c, n, &now.Checkpoint)
}
