//go:build integration

package clustertest_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Any node can accept, return and complete a task of the maximum size. Large batches are split for
// forwarding, and list pages end before the size limit.
func TestLargeAcrossNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	const maxPayloadLimit = 4 << 20
	nodetest.Run(t, nodetest.Options{Config: func(cfg *node.Config) { cfg.MaxPayloadBytes = maxPayloadLimit }}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		quoted := func(char string, size int) []byte { return []byte(`"` + strings.Repeat(char, size-2) + `"`) }
		largest := quoted("<", maxPayloadLimit) // HTML escaping would expand each character to six bytes
		a := c.Nodes[0]
		a.MustRegister("a1", "big:x")
		id := a.MustSubmit(api.TaskSpec{Action: "big", Target: "x", Input: largest, Context: largest, Description: strings.Repeat("d", spec.MaxDescriptionBytes)})
		l := a.MustLease("a1")
		err := nodetest.RetryUnknown(func() error {
			vs, err := a.Settle(ctx, "a1", []api.Settlement{{TaskID: id, Epoch: l.Epoch, Verdict: "complete", Result: largest}})
			if err == nil && vs[0].Error != nil {
				return vs[0].Error
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		n := c.Follower(1)
		if x := n.MustTask(id); len(x.Input)+len(x.Context)+len(x.Result) != 3*maxPayloadLimit {
			t.Errorf("%d, %d and %d bytes", len(x.Input), len(x.Context), len(x.Result))
		}
		specs := slices.Repeat([]api.TaskSpec{{Action: "many", Target: "x", Input: quoted("y", 80_000)}}, 220) // 17 MiB
		for i := range specs {
			specs[i].IdempotencyKey = fmt.Sprint("many-", i)
		}
		err = nodetest.RetryUnknown(func() error {
			verdicts, err := n.Submit(ctx, specs, "test")
			if err == nil && len(verdicts) != len(specs) {
				return fmt.Errorf("%d verdicts", len(verdicts))
			}
			for _, v := range verdicts {
				if v.Error != nil {
					return v.Error
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		f, seen, pages := api.TaskFilter{Limit: api.MaxPage}, map[string]bool{}, 0
		for more := true; more; more = f.Cursor != "" {
			var p api.TaskPage
			if err := nodetest.RetryUnknown(func() (err error) { p, err = n.Tasks(ctx, f); return err }); err != nil {
				t.Fatal(err)
			}
			for _, x := range p.Tasks {
				seen[x.TaskID] = true
			}
			f.Cursor, pages = p.NextCursor, pages+1
		}
		if len(seen) != 1+len(specs) || pages < 5 {
			t.Errorf("%d tasks on %d pages", len(seen), pages)
		}
	})
}

// Last returns the newest tasks of all shards first, in any state and storage.
func TestNewestTasks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("a", "do:it")
		for i := range 40 {
			spec := api.TaskSpec{Action: "do", Target: "it", FleetID: fmt.Sprint("f", i%5)}
			if i%2 == 0 {
				spec.Action = "keep"
			}
			id := c.Nodes[i%3].MustSubmit(spec)
			if i%4 == 1 {
				c.Nodes[0].MustSettle("a", c.Nodes[0].MustLease("a"), "complete")
				c.Nodes[1].MustTask(id)
			}
		}
		all, err := c.Nodes[0].Tasks(t.Context(), api.TaskFilter{Limit: api.MaxPage})
		if err != nil || len(all.Tasks) != 40 {
			t.Fatalf("%d tasks: %v", len(all.Tasks), err)
		}
		slices.SortFunc(all.Tasks, func(a, b api.Task) int {
			return max(-1, min(1, b.CreatedAt.Compare(a.CreatedAt)*2+strings.Compare(b.TaskID, a.TaskID)))
		})
		for _, f := range []api.TaskFilter{{Last: 1}, {Last: 7}, {Last: 1000}, {Last: 3, States: []string{"completed"}}, {Last: 5, Action: "keep"}, {Last: 9, FleetID: "f2"}, {Last: 2, AgentID: "a"}, {Last: 7, Before: all.Tasks[20].CreatedAt}} {
			var want, got []string
			for _, x := range all.Tasks {
				if tasks.Matches(&f, &x) && (f.Action == "" || f.Action == x.Action) && (f.FleetID == "" || f.FleetID == x.FleetID) && len(want) < f.Last {
					want = append(want, x.TaskID)
				}
			}
			for _, n := range c.Nodes {
				p, err := n.Tasks(t.Context(), f)
				got = got[:0]
				for _, x := range p.Tasks {
					got = append(got, x.TaskID)
				}
				if err != nil || !slices.Equal(got, want) || p.NextCursor != "" {
					t.Errorf("%+v: %q, want %q: %v", f, got, want, err)
				}
			}
		}
		for _, f := range []api.TaskFilter{{Last: -1}, {Last: api.MaxPage + 1}, {Last: 1, Limit: 1}, {Last: 1, Cursor: all.NextCursor + "x"}, {Last: 1, RollbackFailed: true}} {
			var e *api.Error
			if _, err := c.Nodes[0].Tasks(t.Context(), f); !errors.As(err, &e) || e.Status != 400 {
				t.Errorf("%+v: %v", f, err)
			}
		}
	})
}
