//go:build integration

package clustertest_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const minuteMillis = 60_000

func isRetained(c *nodetest.Cluster, id string) bool {
	return nodetest.Err(c.Admin.Task(c.T().Context(), id, 0)) == nil
}

func TestKeyRetentionKeepsTheIDsOfMessages(t *testing.T) {
	for _, keysMillis := range []int64{10 * minuteMillis, 0} {
		nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
			must(c.Admin.SetRetention(t.Context(), api.Retention{FleetID: "*", TasksMillis: minuteMillis, KeysMillis: keysMillis}))(t)
			sendChat(c, "100")
			take(c, "b", "chat:user").complete("100")
			c.Advance(3 * time.Minute)
			expect(t, "the repeated message is a duplicate", sendChat(c, "100").Duplicate, true)
			expect(t, "the open run", chatState(c).OpenTaskID, "")
			c.Advance(9 * time.Minute)
			expect(t, "it is a duplicate after 12 minutes", sendChat(c, "100").Duplicate, keysMillis == 0)
		})
	}
}

func TestTaskRetentionSparesDeadLetters(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		setting := api.Retention{FleetID: api.DefaultFleet, TasksMillis: minuteMillis, KeysMillis: minuteMillis}
		must(c.Admin.SetRetention(t.Context(), setting))(t)
		h, part := withFailedPart(c)
		h.failBecauseOf("part")
		c.Advance(3 * time.Minute)
		expect(t, "the dead letter is retained", isRetained(c, h.TaskID), true)
		expect(t, "its child is retained", isRetained(c, part), true)
		c.RestartAll()
		expect(t, "the listed period", deadLetterPeriod(c), 14*24*time.Hour)

		for _, invalid := range []int64{-1, minuteMillis - 1} {
			setting.DeadLettersMillis = &invalid
			c.ExpectCode("retention_invalid", nodetest.Err(c.Admin.SetRetention(t.Context(), setting)))
		}
		setting = api.Retention{FleetID: api.DefaultFleet, DeadLettersMillis: new(int64(minuteMillis)), KeysMillis: minuteMillis}
		must(c.Admin.SetRetention(t.Context(), setting))(t)
		must(c.Admin.SetRetention(t.Context(), api.Retention{FleetID: "*"}))(t)
		c.Advance(2 * time.Minute)
		expect(t, "the dead letter outlives its own period", isRetained(c, h.TaskID), false)
	})
}

func deadLetterPeriod(c *nodetest.Cluster) time.Duration {
	return time.Duration(*must(c.Admin.Retentions(c.T().Context()))(c.T()).Retentions[0].DeadLettersKeptMillis) * time.Millisecond
}

func TestRetentionFromBeforeTheUpgradeKeepsItsMeaning(t *testing.T) {
	var upgraded atomic.Bool
	maxFormat := func(string) uint8 {
		if upgraded.Load() {
			return ledger.Format6
		}
		return ledger.Format5
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1, MaxFormat: maxFormat}, func(t *testing.T, c *nodetest.Cluster) {
		set := func(r api.Retention) api.Retention { return must(c.Admin.SetRetention(t.Context(), r))(t) }
		setting := api.Retention{FleetID: "web", TasksMillis: minuteMillis, KeysMillis: minuteMillis}
		expectText(t, set(setting).Warning, "also deletes dead letters after 1m0s")
		stated := setting
		stated.DeadLettersMillis = new(int64(0))
		_, err := c.Nodes[0].SetRetention(t.Context(), stated)
		c.ExpectCode("upgrade_not_finished", err)

		upgraded.Store(true)
		c.RestartAll()
		c.Advance(time.Minute)
		setting.KeysMillis *= 2
		expect(t, "the warning", set(setting).Warning, "")
		expect(t, "the period with the same task period", deadLetterPeriod(c), time.Minute)
		setting.TasksMillis *= 2
		set(setting)
		expect(t, "the period with a new task period", deadLetterPeriod(c), 14*24*time.Hour)
		set(stated)
		expect(t, "the stated period", deadLetterPeriod(c), 0)
	})
}
