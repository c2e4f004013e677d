//go:build e2e

package e2etest_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// All acknowledged writes survive a restart of the whole cluster on other ports.
func TestRestart(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, nil)
	var specs []api.TaskSpec
	for i := range 200 {
		specs = append(specs, api.TaskSpec{Action: "x", Target: "y", IdempotencyKey: fmt.Sprint("k", i)})
	}
	before, err := c.Nodes[0].Submit(t.Context(), specs, "test")
	if err != nil {
		t.Fatal(err)
	}
	c.Register(c.Nodes[0], "a", "x:y")
	done := c.Lease(c.Nodes[0], "a", 5)
	if v := c.Settle(c.Nodes[0], "a", done, "complete"); v.Error != nil {
		t.Fatal(v)
	}
	c.Close()
	c.Open(3, nil)
	after, err := c.Nodes[1].Submit(t.Context(), specs, "test")
	if err != nil {
		t.Fatal(err)
	}
	for i := range before {
		if after[i].TaskID != before[i].TaskID || !after[i].Replayed {
			t.Fatalf("%d: %+v, was %+v", i, after[i], before[i])
		}
	}
	if x := c.Task(c.Nodes[2], done.TaskID); x.State != "completed" {
		t.Fatal(x.State)
	}
	n := 0
	for cur := ""; ; {
		p, err := c.Nodes[2].Tasks(t.Context(), api.TaskFilter{Limit: 30, Cursor: cur})
		if err != nil {
			t.Fatal(err)
		}
		n += len(p.Tasks)
		if cur = p.NextCursor; cur == "" {
			break
		}
	}
	if n != len(specs) {
		t.Fatalf("listed %d of %d tasks", n, len(specs))
	}
	c.EqualLedgers()
	checkAuditPages(c)
}

// checkAuditPages checks that paging through the audit log across nodes returns the same records as one
// export. It retries if the nodes wrote records in between.
func checkAuditPages(c *realtime.Cluster) {
	c.T.Helper()
	name := func(r api.Record) string { return fmt.Sprint(r.Shard, r.Seq, r.Hash) }
	var paged, whole []string
	for end := time.Now().Add(3 * time.Minute); ; {
		f := api.AuditFilter{Shard: -1, Limit: 37}
		paged, whole = nil, nil
		for i := 0; i == 0 || f.Cursor != ""; i++ {
			p, err := c.Nodes[i%len(c.Nodes)].Audit(c.T.Context(), f)
			if err != nil {
				c.T.Fatal(err)
			}
			for _, r := range p.Records {
				paged = append(paged, name(r))
			}
			f.Cursor = p.NextCursor
		}
		err := c.Nodes[0].ExportAudit(c.T.Context(), api.AuditFilter{Shard: -1}, func(r api.Record) error {
			whole = append(whole, name(r))
			return nil
		})
		if err != nil {
			c.T.Fatal(err)
		}
		if slices.Equal(paged, whole) {
			break
		}
		if time.Now().After(end) {
			c.T.Fatalf("%d records in pages, %d in the stream", len(paged), len(whole))
		}
	}
	if _, err := c.Nodes[0].Audit(c.T.Context(), api.AuditFilter{Shard: -1, Limit: 37, Cursor: "x"}); realtime.Code(err) != "bad_cursor" {
		c.T.Fatal(err)
	}
}
