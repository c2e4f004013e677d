//go:build integration

package clustertest_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A task's input is the depth of its tree. The only worker has one slot, so a 429 would stop the fleet.
func TestNestedFanOutFinishesAtTheQuota(t *testing.T) {
	const limit, width, depth = 2, 5, 2
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		putQuota(c, api.DefaultFleet, api.FleetQuota{MaxWaitingTasks: limit})
		root := *child("", fmt.Sprint(depth)).Task
		expectQuota(t, c.Nodes[0], "nnq", root, root, root)
		for left := limit * (1 + width + width*width); left > 0; {
			if waiting := usage(c, api.DefaultFleet).WaitingTasks; waiting > (2*limit+1)*(depth+1) {
				t.Fatalf("%d tasks wait", waiting)
			}
			h := take(c, "a", "run:part")
			var children []api.StepRequest
			var names []string
			level, saved := must(strconv.Atoi(string(h.Input)))(t), h.steps()
			for i := range width {
				if name := fmt.Sprint("part/", i); level > 0 && saved[name].State != api.StepDone {
					children = append(children, child(name, fmt.Sprint(level-1)))
					names = append(names, name)
				}
			}
			if len(children) == 0 {
				h.complete("1")
				expect(t, "attempts", c.Task(h.TaskID).Attempts, 1)
				left--
			} else if _, err := h.try(children...); err != nil {
				c.ExpectCode("stale_lease", err)
			} else {
				h.suspend(len(names), names...)
			}
		}
	})
}
