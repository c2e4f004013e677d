package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func TestUpgradeDoesNotFollowTheCreatorsOfAnEarlierLoss(t *testing.T) {
	c := newLossRun(t, 1)
	for id := uint32(1); id < 4; id++ {
		c.load(id, shardCopy{cold: ledgertest.NewMemCold()})
		c.must(id, &shard.Format{Version: shard.Format7})
	}
	monitor := c.declare("root", nil)
	c.lose(c.copyAll())
	c.settle()
	wantEffects := func(want shard.State) {
		t.Helper()
		for id := uint32(1); id < 4; id++ {
			c.restart(id)
		}
		for range 12 { // they spread over the shards
			c.wantState(c.submitFrom(monitor, "pay", 0), want)
		}
	}
	for id := uint32(1); id < 4; id++ {
		c.must(id, &shard.Format{Version: shard.Format8})
	}
	wantEffects(shard.StateReady)

	c.lose(map[uint32]shardCopy{monitor.Shard(): c.checkpoint(monitor.Shard())}) // a salvage affects one shard
	c.settle()
	wantEffects(shard.StateUnknown)

	fence := c.shards[monitor.Shard()].Fence()
	added := monitor.Shard()%3 + 1
	c.load(added, shardCopy{cold: ledgertest.NewMemCold()})
	for _, command := range fence.InFormat(shard.Format8) {
		c.must(added, command)
	}
	wantEffects(shard.StateUnknown)
}
