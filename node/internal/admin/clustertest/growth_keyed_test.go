//go:build integration

package clustertest_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestKeyHasOneRunAcrossGrowth(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		runs := map[string]string{}
		shards := map[uint32]bool{}
		sendThroughEveryNode := func(keys int) {
			for _, n := range c.Nodes {
				cl := c.ClientOf(n)
				for i := range keys {
					key := fmt.Sprint(i)
					got, err := cl.SendKeyed(t.Context(), api.KeyedSend{Task: api.TaskSpec{Action: "x", Target: "y"}, Key: key, Name: "m"})
					if err != nil || runs[key] != "" && runs[key] != got.TaskID {
						t.Fatalf("key %s: %+v, %v; want the run %s", key, got, err, runs[key])
					}
					runs[key] = got.TaskID
					shards[c.ShardOf(got.TaskID)] = true
				}
			}
		}
		sendThroughEveryNode(12)
		joinNodes(c, 3)
		sendThroughEveryNode(18)
		awaitGrowth(c, 8, ledger.GrowthOpen)
		sendThroughEveryNode(32)
		if len(shards) <= 4 {
			t.Errorf("the keys use the shards %v, want new ones too", shards)
		}
		listed := map[string]string{}
		for filter, more := (api.KeyedFilter{Limit: 5}), true; more; more = filter.Cursor != "" {
			page, err := c.Admin.ListKeyed(t.Context(), filter)
			c.ExpectCode("", err)
			for _, k := range page.Keys {
				state, err := c.Admin.KeyedState(t.Context(), k.KeyRef)
				c.ExpectCode("", err)
				listed[k.Key] += state.OpenTaskID
			}
			filter.Cursor = page.NextCursor
		}
		if !maps.Equal(listed, runs) {
			t.Errorf("listed %v, want %v", listed, runs)
		}
	})
}
