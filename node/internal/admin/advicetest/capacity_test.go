//go:build e2e

package advicetest_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const smallBudget = 16 << 20

var capacityCases = []adviceCase{
	{"memory", nodetest.Options{Config: func(c *node.Config) { c.MemoryBudgetBytes = smallBudget }}, shortOfMemory},
	{"early deletion", nodetest.Options{Nodes: 1, Config: func(c *node.Config) {
		c.DiskBudgetBytes = smallBudget
		c.DiskPolicy = node.DiskPrune
	}}, earlyDeletion},
}

func shortOfMemory(o *operator) {
	n := o.Nodes[0]
	for r := n.Router(); r.LiveBytes() < r.Cfg.TaskMemoryBytes*8/10; o.Advance(time.Second) {
		n.MustSubmitMany(250, job)
	}
	o.warned("capacity")
	for range 3 {
		o.addNode("ID")
	}
	o.Eventually("a task in a new shard", func() error {
		if id := o.Submit(job); o.ShardOf(id) == 1 {
			return fmt.Errorf("%s is in the old one", id)
		}
		return nil
	})
}

func earlyDeletion(o *operator) {
	const inputBytes = 256 << 10
	// work completes tasks that exceed the budget, and returns the doctor's count of deletions.
	work := func() (deleted string) {
		for range smallBudget / inputBytes {
			large, noise := job, make([]byte, inputBytes)
			o.ok(rand.Read(noise))
			large.Input = must(json.Marshal(noise))(o.t)
			o.start(large).complete("1")
			o.Advance(10 * time.Second)
		}
		o.warned("early_deletion")
		deleted, _, _ = strings.Cut(o.advice, "most recently")
		_, deleted, _ = strings.Cut(deleted, "disk space")
		return deleted
	}
	before := work()
	o.follow("ledger retention", "DURATION", "1m", "DURATION", "1m")
	o.Advance(5 * time.Minute)
	if after := work(); after != before {
		o.t.Errorf("the deletions continue: %q, then %q", before, after)
	}
}
