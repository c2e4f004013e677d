package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// Any node can accept, return and complete a task of the maximum size. Large batches are split for
// forwarding, and list pages end before the size limit.
func TestLargeAcrossNodes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(cfg *Config) { cfg.MaxPayloadBytes, cfg.Shards = maxPayloadLimit, 1 })
	ctx := t.Context()
	quoted := func(char string, size int) []byte { return []byte(`"` + strings.Repeat(char, size-2) + `"`) }
	largest := quoted("<", maxPayloadLimit) // HTML escaping would expand each character to six bytes
	a := c.nodes[0]
	c.register(a, "a1", "big:x")
	id := c.submit(a, api.TaskSpec{Action: "big", Target: "x", Input: largest, Context: largest, Description: strings.Repeat("d", spec.MaxDescriptionBytes)})
	l := c.lease(a, "a1", 10)
	err := decided(func() error {
		vs, err := a.Settle(ctx, "a1", []api.Settlement{{TaskID: id, Epoch: l.Epoch, Verdict: "complete", Result: largest}})
		if err == nil && vs[0].Error != nil {
			return vs[0].Error
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	lead := c.leaderOf(1).ID.NodeID
	at := slices.IndexFunc(c.nodes, func(n *Node) bool { return n.NodeID() != lead })
	n := c.nodes[at]
	if x := c.task(n, id); len(x.Input)+len(x.Context)+len(x.Result) != 3*maxPayloadLimit {
		t.Errorf("%d, %d and %d bytes", len(x.Input), len(x.Context), len(x.Result))
	}
	specs := slices.Repeat([]api.TaskSpec{{Action: "many", Target: "x", Input: quoted("y", 80_000)}}, 220) // 17 MiB
	for i := range specs {
		specs[i].IdempotencyKey = fmt.Sprint("many-", i)
	}
	err = decided(func() error {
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
		if err := decided(func() (err error) { p, err = n.Tasks(ctx, f); return err }); err != nil {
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
}
