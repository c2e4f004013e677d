//go:build e2e

package e2etest_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/testhook"
)

// fill creates audit records and waits until every node has them.
func fill(c *realtime.Cluster, n *node.Node, count int) {
	c.T.Helper()
	for i := range count {
		id := c.Submit(n, api.TaskSpec{Action: "vet", Target: "go", FleetID: []string{"eu", "us"}[i%2]})
		if _, err := n.Cancel(c.T.Context(), id, "alice", "x"); err != nil {
			c.T.Fatal(err)
		}
	}
	c.EqualLedgers()
}

// opened returns a checkpoint that all nodes have signed.
func opened(c *realtime.Cluster, n *node.Node) (cp proof.Signed) {
	c.T.Helper()
	c.Eventually("a checkpoint signed by all", func() error {
		text, err := n.AuditKeys(c.T.Context())
		if err != nil {
			return err
		}
		signed, err := n.Checkpoint(c.T.Context())
		if err == nil {
			keys, _ := proof.ReadKeys(text)
			cp, err = proof.Open(signed, keys, len(c.Nodes))
		}
		return err
	})
	return cp
}

// archived runs archiving on a node until all records of a checkpoint are archived.
func archived(c *realtime.Cluster, n *node.Node, cp *proof.Checkpoint) api.ArchivePage {
	c.T.Helper()
	var p api.ArchivePage
	c.Eventually("archived", func() (err error) {
		if p, err = n.Archive(c.T.Context()); err != nil {
			return err
		}
		gone := map[uint32]uint64{}
		for _, a := range p.Archived {
			gone[a.Shard] = a.Records
		}
		for _, h := range cp.Shards {
			if gone[h.Shard] < h.Size {
				return fmt.Errorf("shard %d: %d of %d", h.Shard, gone[h.Shard], h.Size)
			}
		}
		return nil
	})
	return p
}

// Expired records move from the journals to verifiable archive files. New checkpoints still extend
// old ones, and a request for an archived record names its file.
func TestArchive(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, nil)
	ctx, n := t.Context(), c.Nodes[0]
	fill(c, n, 12)
	if p, err := n.Archive(ctx); err != nil || len(p.Runs)+len(p.Archived) > 0 {
		t.Fatalf("without a retention: %+v, %v", p, err)
	}
	first, err := n.Audit(ctx, api.AuditFilter{Shard: 1, Limit: 2})
	if err != nil || first.NextCursor == "" {
		t.Fatalf("%+v, %v", first, err)
	}
	old := opened(c, n)
	for _, bad := range []api.RecordRetention{{FleetID: "*", RecordsMillis: 999}, {FleetID: "*", NoArchive: true}, {RecordsMillis: 1000}} {
		if _, err := n.SetRecordRetention(ctx, bad); problem.From(err).Status != 422 {
			t.Errorf("%+v: %v", bad, err)
		}
	}
	if _, err := n.SetRecordRetention(ctx, api.RecordRetention{FleetID: "eu", RecordsMillis: 1000}); err != nil {
		t.Fatal(err)
	}
	if p, err := n.Archive(ctx); err != nil || len(p.Runs) > 0 { // the first record belongs to no fleet
		t.Fatalf("with a retention for one fleet only: %+v, %v", p, err)
	}
	if _, err := n.SetRecordRetention(ctx, api.RecordRetention{FleetID: "*", RecordsMillis: 1000}); err != nil {
		t.Fatal(err)
	}
	for _, m := range c.Nodes {
		archived(c, m, &old.Checkpoint)
	}
	// A new checkpoint extends the old one.
	fill(c, c.Nodes[1], 3)
	now := opened(c, n)
	for _, m := range c.Nodes {
		for _, h := range old.Shards {
			p, err := realtime.CoreOf(m).Audit.ProveConsistency(ctx, h.Shard, h.Size)
			if err != nil {
				t.Fatal(err)
			}
			c.Eventually("a consistency proof for the checkpoint", func() error {
				text := now.Text()
				p, err = realtime.CoreOf(m).Audit.Consistency(ctx, h.Shard, h.Size, text)
				return err
			})
			head, _ := now.Head(h.Shard)
			if err := p.Check(h, head); err != nil {
				t.Fatalf("%s shard %d: %v", m.NodeID(), h.Shard, err)
			}
		}
	}
	checkArchiveReads(c, first.NextCursor, &now)
	checkArchiveFiles(c, &old.Checkpoint)
	c.Close()
	c.Open(3, nil)
	c.EqualLedgers()
	checkArchiveReads(c, first.NextCursor, &now)
}

// checkArchiveReads requests both current and archived records.
func checkArchiveReads(c *realtime.Cluster, cursor string, now *proof.Signed) {
	t, ctx := c.T, c.T.Context()
	t.Helper()
	for _, n := range c.Nodes {
		for _, f := range []api.AuditFilter{{Shard: 1, Limit: 5}, {Shard: 1, Limit: 5, Verb: "submit"}} {
			p, err := n.Audit(ctx, f)
			if err != nil || len(p.Records) == 0 || len(p.Archived) != 1 || p.Archived[0].Shard != 1 || p.Archived[0].File == "" || p.Records[0].Seq <= p.Archived[0].Records {
				t.Fatalf("%s: %+v: %v", n.NodeID(), p, err)
			}
		}
		for what, err := range map[string]error{
			"a cursor": func() error { _, err := n.Audit(ctx, api.AuditFilter{Shard: 1, Cursor: cursor}); return err }(),
			"a proof":  func() error { _, err := n.Prove(ctx, 1, 1, 0); return err }(),
			"a size":   n.Export(ctx, map[uint32]uint64{0: 1, 1: 1, 2: 1}, new(bytes.Buffer)),
		} {
			if e := problem.From(err); e.Code != "records_archived" || e.Status != 410 || e.Layer != 7 || !strings.Contains(e.Hint, ".jsonl.zst") {
				t.Errorf("%s: %v, %+v", what, err, e)
			}
		}
		head, _ := now.Head(1)
		if _, err := n.Prove(ctx, 1, head.Size, 0); err != nil {
			t.Errorf("the last record: %v", err)
		}
		var b bytes.Buffer
		sizes := map[uint32]uint64{}
		for _, h := range now.Shards {
			sizes[h.Shard] = h.Size
		}
		c.Eventually("export", func() error { b.Reset(); return n.Export(ctx, sizes, &b) })
		rep, err := proof.Verify(bytes.NewReader(b.Bytes()), &now.Checkpoint)
		if err != nil || rep.Shards[1].First == 1 {
			t.Errorf("%s: %+v: %v", n.NodeID(), rep, err)
		}
		if v, err := n.VerifyLedger(ctx); err != nil || !v.OK {
			t.Errorf("%s: %+v: %v", n.NodeID(), v, err)
		}
	}
}

// checkArchiveFiles checks that the archives verify, are contiguous, and reveal tampering.
func checkArchiveFiles(c *realtime.Cluster, old *proof.Checkpoint) {
	t := c.T
	t.Helper()
	for _, n := range c.Nodes {
		dir := filepath.Join(c.Dir, n.NodeID(), "archive")
		paths, err := filepath.Glob(filepath.Join(dir, "*.zst"))
		if err != nil || len(paths) < len(old.Shards) {
			t.Fatal(paths, err)
		}
		next := map[uint32]uint64{}
		for _, path := range paths {
			rep, err := merkle.VerifyArchive(files.FS{}, path)
			if err != nil {
				t.Fatal(err)
			}
			s := rep.Shards[0]
			if s.First != next[s.Shard]+1 {
				t.Errorf("%s: begins at %d after %d", path, s.First, next[s.Shard])
			}
			next[s.Shard] = s.Size
		}
		b, err := os.ReadFile(paths[0])
		if err != nil {
			t.Fatal(err)
		}
		b[len(b)/2] ^= 1
		if err := os.WriteFile(paths[0], b, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := merkle.VerifyArchive(files.FS{}, paths[0]); !errors.Is(err, merkle.ErrArchive) {
			t.Errorf("tampered archive: %v", err)
		}
	}
}

// Archiving that is interrupted at any step loses no record and resumes later.
func TestArchiveInterrupted(t *testing.T) {
	t.Parallel()
	stop := errors.New("stop here")
	var at atomic.Pointer[string]
	change := func(cfg *node.Config) {
		cfg.BootstrapExpect, cfg.Shards = 1, 1
		testhook.Of(cfg).Archives = func(step string) error {
			if s := at.Load(); s != nil && *s == step {
				return stop
			}
			return nil
		}
	}
	c := realtime.Start(t, 1, change)
	fill(c, c.Nodes[0], 5)
	old := opened(c, c.Nodes[0])
	head, _ := old.Head(1)
	if _, err := c.Nodes[0].SetRecordRetention(t.Context(), api.RecordRetention{FleetID: "*", RecordsMillis: 1000}); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(c.Dir, "n1", "archive")
	for _, step := range []string{"signed", "archived"} {
		at.Store(&step)
		c.Eventually("stopped at "+step, func() error {
			if _, err := c.Nodes[0].Archive(t.Context()); err == nil || !strings.Contains(err.Error(), "stop here") {
				return fmt.Errorf("archived: %w", errors.Join(err))
			}
			return nil
		})
		at.Store(nil)
		if p, err := c.Nodes[0].Archived(t.Context()); err != nil || len(p.Archived) > 0 {
			t.Fatalf("%s: %+v, %v", step, p, err)
		}
		c.Close() // equivalent to a crash, because all earlier steps are durable
		c.Open(1, change)
	}
	kept, err := filepath.Glob(filepath.Join(dir, "0001-*.zst"))
	if err != nil || len(kept) != 1 {
		t.Fatal(kept, err)
	}
	before, err := os.Stat(kept[0])
	if err != nil {
		t.Fatal(err)
	}
	checkDamagedArchive(c, kept[0])
	fill(c, c.Nodes[0], 2) // the existing archive is kept, and new records go into another
	p := archived(c, c.Nodes[0], &old.Checkpoint)
	if list, err := filepath.Glob(filepath.Join(dir, "0001-000000000001-*.zst")); err != nil || len(list) != 1 {
		t.Error(list, err)
	}
	if after, err := os.Stat(kept[0]); err != nil || after.Size() != before.Size() {
		t.Errorf("%+v, %v", p, err)
	}
	l, err := realtime.CoreOf(c.Nodes[0]).Audit.MerkleLog(1)
	if err != nil {
		t.Fatal(err)
	}
	if h, err := l.HeadAt(head.Size); err != nil || h != head {
		t.Errorf("tree head at the old size: %+v, %v", h, err)
	}
	if _, err := tlog.ProveRecord(int64(l.Head().Size), 0, l); err != nil {
		t.Errorf("the first leaf's path: %v", err)
	}
}

// With NoArchive, expired records are deleted without an archive.
func TestArchiveDropped(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, func(cfg *node.Config) { cfg.BootstrapExpect, cfg.Shards = 1, 1 })
	n := c.Nodes[0]
	fill(c, n, 3)
	old := opened(c, n)
	if _, err := n.SetRecordRetention(t.Context(), api.RecordRetention{FleetID: "*", RecordsMillis: 1000, NoArchive: true}); err != nil {
		t.Fatal(err)
	}
	p := archived(c, n, &old.Checkpoint)
	if len(p.Archived) != 2 || p.Archived[0].File != "" {
		t.Errorf("%+v", p)
	}
	if _, err := n.Prove(t.Context(), 1, 1, 0); realtime.Code(err) != "records_archived" || !strings.Contains(problem.From(err).Hint, "deleted without archiving") {
		t.Error(err)
	}
	if list, err := filepath.Glob(filepath.Join(c.Dir, "n1", "archive", "*")); err != nil || len(list) > 0 {
		t.Error(list, err)
	}
}

// checkDamagedArchive checks that a damaged archive does not allow the journal to be truncated.
func checkDamagedArchive(c *realtime.Cluster, path string) {
	t := c.T
	t.Helper()
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, whole[:len(whole)-9], 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Nodes[0].Archive(t.Context()); realtime.Code(err) != "not_archived" && err != nil {
		t.Fatalf("archiving with a damaged archive: %v", err)
	} else if err == nil {
		if p, _ := c.Nodes[0].Archived(t.Context()); len(p.Archived) > 1 {
			t.Fatalf("the journal was truncated: %+v", p)
		}
	}
	if err := os.WriteFile(path, whole, 0o600); err != nil {
		t.Fatal(err)
	}
}
