//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestInconsistentBackupNamesTheLostHistory(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		other := 1 + c.ShardOf(h.TaskID)%4
		step := child("publish", `"first draft"`)
		for i := 0; i == 0 || ledger.HashShard(api.DefaultFleet, step.Task.IdempotencyKey, 4) != other; i++ {
			step.Task.IdempotencyKey = fmt.Sprint("order-", i)
		}
		b := skewedBackup{c.Admin, t, map[uint32][]byte{}}
		b.copy(0, 1, 2, 3, 4)
		h.call(step)
		take(c, "publisher", "run:part").complete("1")
		b.copy(other)
		path := b.write()
		if must(backup.Check(path))(t).Consistent {
			t.Error("shards of different moments count as consistent")
		}
		c.Restore(node.RestoreConfig{Backup: path})
		h.Lease = c.Lease(h.agent)
		step.Task.Input = []byte(`"second draft"`)
		h.call(step)
		if got := h.steps()["publish"].Error; !strings.Contains(got, "ran in lost history") {
			t.Errorf("the step's error is %q, want the lost history", got)
		}
	})
}
