//go:build e2e

package e2etest_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Indexed queries return the same records as a full scan, in indexed blocks and after them.
func TestAuditIndex(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, func(cfg *node.Config) { cfg.BootstrapExpect, cfg.Shards = 1, 1 })
	n := c.Nodes[0]
	const batches = 6
	for i := range batches {
		specs := make([]api.TaskSpec, tasks.MaxSubmit)
		for k := range specs {
			specs[k] = api.TaskSpec{Action: "vet", Target: fmt.Sprint("t", k%7), SessionID: fmt.Sprintf("s%d", i*k%500)}
		}
		if _, err := n.Submit(t.Context(), specs, "test"); err != nil {
			t.Fatal(err)
		}
	}
	core := realtime.CoreOf(n)
	c.Eventually("a block is indexed", func() error {
		if _, index := core.Audit.MerkleLogs.Bytes(1); index == 0 {
			return errors.New("none")
		}
		return nil
	})
	var mid time.Time
	index := filepath.Join(core.Audit.MerkleLogs.Dir, "0001.index")
	overwrite(t, index, 20_000, 1, 2, 3, 4, 5, 6, 7, 8) // damages the first block, which is rebuilt
	for _, f := range []api.AuditFilter{{SessionID: "s7"}, {SessionID: "s0", Action: "vet", Target: "t0"}, {Verb: "submit", GuaranteeLevel: "atp-2", Target: "t3"},
		{Verb: "complete"}, {AgentID: "nobody"}, {Action: "vet", FleetID: "default"}, {From: time.Unix(1, 0)}} {
		f.Shard = -1
		var want, got []string
		err := n.ExportAudit(t.Context(), f, func(r api.Record) error {
			want, mid = append(want, fmt.Sprint(r.Shard, "/", r.Seq, r.Hash)), r.Time
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		for f.Limit = 500; ; {
			p, err := n.Audit(t.Context(), f)
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range p.Records {
				got = append(got, fmt.Sprint(r.Shard, "/", r.Seq, r.Hash))
			}
			if f.Cursor = p.NextCursor; f.Cursor == "" {
				break
			}
		}
		if strings.Join(got, " ") != strings.Join(want, " ") {
			t.Errorf("%+v: %d found, %d there", f, len(got), len(want))
		}
	}
	for f := (api.AuditFilter{Shard: -1, From: mid.Add(time.Hour)}); ; { // a time limit may end a page early
		p, err := n.Audit(t.Context(), f)
		if err != nil || len(p.Records) > 0 {
			t.Fatalf("query for future records: %+v, %v", p, err)
		}
		if f.Cursor = p.NextCursor; f.Cursor == "" {
			break
		}
	}
	for _, bad := range []api.AuditFilter{{TaskID: "x"}, {GuaranteeLevel: "sometimes"}, {Verb: "x", Cursor: "x"}} {
		if bad.Shard = -1; problem.From(func() error { _, err := n.Audit(t.Context(), bad); return err }()).Status != 400 {
			t.Errorf("%+v was accepted", bad)
		}
	}
}
