package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Last returns the newest tasks of all shards first, in any state and storage.
func TestNewestTasks(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	c.register(c.nodes[0], "a", "do:it")
	for i := range 40 {
		spec := api.TaskSpec{Action: "do", Target: "it", FleetID: fmt.Sprint("f", i%5)}
		if i%2 == 0 {
			spec.Action = "keep"
		}
		id := c.submit(c.nodes[i%3], spec)
		if i%4 == 1 {
			c.settle(c.nodes[0], "a", c.lease(c.nodes[0], "a", 20), "complete")
			c.task(c.nodes[1], id)
		}
	}
	all, err := c.nodes[0].Tasks(t.Context(), api.TaskFilter{Limit: api.MaxPage})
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
		for _, n := range c.nodes {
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
		if _, err := c.nodes[0].Tasks(t.Context(), f); !errors.As(err, &e) || e.Status != 400 {
			t.Errorf("%+v: %v", f, err)
		}
	}
}
