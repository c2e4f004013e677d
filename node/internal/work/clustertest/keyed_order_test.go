//go:build integration

package clustertest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestNewKeyedRunsDoNotOvertakeOlderTasks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		var want []string
		for n := range 4 {
			want = append(want, c.Submit(api.TaskSpec{Action: "chat", Target: "user"}))
			c.Advance(time.Second)
			m := chatMessage("1")
			m.Key = fmt.Sprint(n)
			want = append(want, must(c.Admin.SendKeyed(t.Context(), m))(t).TaskID)
			c.Advance(time.Second)
		}
		for n, id := range want {
			h := take(c, "a", "chat:user")
			expect(t, fmt.Sprint("lease ", n), h.TaskID, id)
			h.complete("1")
		}
	})
}
