//go:build integration

package clustertest_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// One request mixes every kind of task that a full shard treats differently.
func TestEveryKindOfTaskMeetsFullShards(t *testing.T) {
	o := nodetest.Options{Config: func(cfg *node.Config) { cfg.MemoryBudgetBytes = 16 << 20 }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		growToSix(c)
		c.Register("payer", "mixed:effect")
		effect := api.Declaration{Action: "mixed", Target: "effect", Guarantee: "exactly_once", Verify: []byte(`{"person":"*"}`)}
		c.ExpectCode("", nodetest.Err(c.Admin.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: "payer", Declarations: []api.Declaration{effect}})))
		fillFirstShard(c)

		accepted := map[string]api.TaskSpec{}
		rejected := map[string]int{}
		for request := range 8 {
			specs := mixedBatch(request)
			verdicts, err := c.Nodes[0].Submit(t.Context(), specs, "")
			c.ExpectCode("", err)
			for i, v := range verdicts {
				if v.Error == nil {
					accepted[v.TaskID] = specs[i]
					continue
				}
				c.ExpectCode("memory_full", v.Error)
				rejected[specs[i].Target]++
				if v.Error.SpareKey != "" && specs[i].Target != "sdk-key" {
					t.Errorf("%s got the spare key %s, want none", specs[i].Target, v.Error.SpareKey)
				}
				if v.Error.SpareKey != "" {
					rejected["with a spare key"]++
				}
			}
			c.Advance(1100 * time.Millisecond) // the node forgets which shards are full
		}
		for kind, want := range map[string]bool{"keyless": false, "effect": false, "sdk-key": true, "with a spare key": true, "own-key": true, "affinity": true} {
			if got := rejected[kind] > 0; got != want {
				t.Errorf("%s: %d rejections, want any: %t", kind, rejected[kind], want)
			}
		}

		page, err := c.Admin.Tasks(t.Context(), api.TaskFilter{Action: "mixed", Last: api.MaxPage})
		if err != nil || len(page.Tasks) != len(accepted) {
			t.Fatalf("%d tasks, want the %d accepted ones: %v", len(page.Tasks), len(accepted), err)
		}
		for _, task := range page.Tasks {
			want := accepted[task.TaskID]
			keptKey := task.IdempotencyKey == want.IdempotencyKey || want.Target == "effect" && strings.HasPrefix(task.IdempotencyKey, "auto-")
			if task.Description != want.Description || !keptKey {
				t.Errorf("task %s is %q with the key %q, want %+v", task.TaskID, task.Description, task.IdempotencyKey, want)
			}
		}
	})
}

func mixedBatch(request int) (specs []api.TaskSpec) {
	for i := range 8 {
		name := fmt.Sprint(request, "-", i)
		specs = append(specs,
			api.TaskSpec{Target: "keyless"},
			api.TaskSpec{Target: "effect"},
			api.TaskSpec{Target: "sdk-key", IdempotencyKey: "auto-" + name},
			api.TaskSpec{Target: "own-key", IdempotencyKey: name},
			api.TaskSpec{Target: "affinity", Affinity: name})
	}
	for i := range specs {
		specs[i].Action = "mixed"
		specs[i].Description = strconv.Itoa(request*len(specs) + i)
	}
	return specs
}

// fillFirstShard submits tasks whose keys stay in shard 1, until it has rejected them for three seconds.
func fillFirstShard(c *nodetest.Cluster) {
	for i, rejections := 0, 0; rejections < 30; i++ {
		verdicts, err := c.Nodes[0].Submit(c.T().Context(), keyedSpecs(fmt.Sprint(ledger.ScheduleKeyPrefix, i), 1000), "")
		c.ExpectCode("", err)
		rejections++
		if verdicts[0].Error == nil {
			rejections = 0
		}
		c.Advance(100 * time.Millisecond)
	}
}
