package guarantees_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

// Three nodes sign one checkpoint. Exports and single records verify against it, and the log
// checkConsistency it.
func TestAuditProofs(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		id := n.MustSubmit(api.TaskSpec{Action: "vet", Target: "go", Input: json.RawMessage(`"INPUT"`), SessionID: "s1"})
		var keys []string
		c.Eventually("three keys", func() error {
			text, err := n.AuditKeys(t.Context())
			if keys = strings.Fields(text); len(keys) != 3 {
				return fmt.Errorf("%q, %w", text, errors.Join(err))
			}
			return err
		})
		var signed []byte
		var cp proof.Signed
		c.Eventually("three signatures", func() (err error) {
			if signed, err = n.Checkpoint(t.Context()); err == nil {
				cp, err = proof.Open(signed, keys, 3)
			}
			return err
		})
		sizes := map[uint32]uint64{}
		for _, h := range cp.Shards {
			sizes[h.Shard] = h.Size
		}
		if _, err := c.Nodes[1].Cancel(t.Context(), id, "alice", "token=HUNTER2"); err != nil {
			t.Fatal(err)
		}
		for _, m := range c.Nodes { // every node exports the same bytes
			var b bytes.Buffer
			c.Eventually("export", func() error { b.Reset(); return m.Node.Export(t.Context(), sizes, &b) })
			if rep, err := proof.Verify(bytes.NewReader(b.Bytes()), &cp.Checkpoint); err != nil || rep.Records == 0 {
				t.Fatalf("%s: %+v, %v", m.ID, rep, err)
			}
		}
		var records []api.Record
		c.Eventually("cancelled", func() error {
			p, err := n.Audit(t.Context(), api.AuditFilter{Shard: -1, TaskID: id})
			if records = p.Records; len(records) != 2 {
				return fmt.Errorf("%d records, %w", len(records), errors.Join(err))
			}
			return err
		})
		for _, r := range records {
			if r.SessionID != "s1" || strings.Contains(r.Detail, "HUNTER2") {
				t.Errorf("%+v", r)
			}
			p, err := n.Prove(t.Context(), r.Shard, r.Seq, 0)
			if err != nil {
				t.Fatal(err)
			}
			b, _ := json.Marshal(p)
			if _, _, err := proof.VerifyRecord(b, nil, keys, 2); err != nil {
				t.Error(err)
			}
		}
		checkConsistency(t, n, cp, records[0].Shard, sizes)
	})
}

// checkConsistency checks a shard's consistency proof, and that missing records cannot be proved.
func checkConsistency(t *testing.T, n *nodetest.Node, cp proof.Signed, shard uint32, sizes map[uint32]uint64) {
	t.Helper()
	p, err := n.Prove(t.Context(), shard, 0, sizes[shard])
	if err != nil {
		t.Fatal(err)
	}
	cons := p.(proof.ConsistencyProof)
	old, _ := cp.Head(shard)
	if cons.FromRoot != fmt.Sprintf("%x", old.Root[:]) || cons.Size <= cons.From {
		t.Errorf("%+v", cons)
	}
	if _, err := n.Prove(t.Context(), shard, 1<<40, 0); problem.From(err).Code != "no_record" {
		t.Errorf("missing record: %v", err)
	}
	if err := n.Node.Export(t.Context(), map[uint32]uint64{0: 1 << 40, 1: 1, 2: 1}, new(bytes.Buffer)); problem.From(err).Code != "not_there_yet" {
		t.Errorf("an export beyond the log: %v", err)
	}
}

// An acknowledged write is in the audit log on every node.
func TestAcknowledgedWritesAreAudited(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		for i := range 40 {
			by, at := c.Nodes[i%3], c.Nodes[(i+1)%3]
			id := by.MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
			for _, f := range []api.AuditFilter{{Shard: -1, TaskID: id}, {Shard: -1, Limit: 1000}} {
				var p api.RecordPage
				err := nodetest.RetryUnknown(func() (err error) {
					p, err = at.Audit(t.Context(), f)
					return err
				})
				if err != nil || !slices.ContainsFunc(p.Records, func(r api.Record) bool { return r.TaskID == id }) {
					t.Fatalf("task %d is not in the log (%+v): %v", i, f, err)
				}
			}
		}
	})
}
