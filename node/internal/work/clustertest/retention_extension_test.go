//go:build integration

package clustertest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

func minuteSetting(fleet string, extension *time.Duration) api.Retention {
	r := api.Retention{FleetID: fleet, TasksMillis: minuteMillis, KeysMillis: minuteMillis}
	if extension != nil {
		r.ExtensionMillis = new(extension.Milliseconds())
	}
	return r
}

func whyDetails(c *nodetest.Cluster, id string) string {
	return strings.Join(must(c.Admin.Why(c.T().Context(), id))(c.T()).Details, "\n")
}

func TestExtensionLimitsHowLongRelativesKeepATask(t *testing.T) {
	nodetest.Run(t, minuteRetention(1, 4), func(t *testing.T, c *nodetest.Cluster) {
		set := func(r api.Retention) { must(c.Admin.SetRetention(t.Context(), r))(t) }
		set(minuteSetting("default", new(2*time.Minute)))
		c.Register("w", "run:part")
		part := c.Submit(api.TaskSpec{Action: "run", Target: "part"})
		c.Nodes[0].MustComplete("w", c.Lease("w"), "1")
		merge := c.Submit(api.TaskSpec{Action: "run", Target: "merge", After: []string{part}})
		c.Submit(batchJob)
		member := finishedTasks(c, 1, batchJob)[0]
		expect(t, "retention is named within the period", strings.Contains(whyDetails(c, member), "retention"), false)
		c.Advance(170 * time.Second)
		expectText(t, whyDetails(c, member), `retention keeps it for its session "batch"`)
		expectText(t, whyDetails(c, part), "retention keeps it for task "+merge)
		c.Advance(30 * time.Second)
		expect(t, "tasks after the extension", countStored(c, part, member), 0)

		set(minuteSetting("default", new(time.Duration(0))))
		set(minuteSetting("default", nil)) // as an older client does
		c.RestartAll()
		keyed := batchJob
		keyed.IdempotencyKey = "backup"
		first := finishedTasks(c, 1, keyed)[0]
		c.Advance(80 * time.Second)
		expect(t, "the key returns the old task without an extension", c.Submit(keyed) == first, false)
	})
}

func TestShorterExtensionAppliesToRememberedPages(t *testing.T) {
	const size = 2000 // several pages
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: func(c *node.Config) { c.TaskRetention = time.Hour }}, func(t *testing.T, c *nodetest.Cluster) {
		l := &retentionLedger{Services: realtime.CoreOf(c.Nodes[0].Node), tb: t}
		l.add(1, false, oneSession)
		l.add(size, true, oneSession)
		l.sweep()
		l.expectFinished(size)
		must(c.Admin.SetRetention(t.Context(), api.Retention{FleetID: "*", TasksMillis: 60 * minuteMillis, KeysMillis: 60 * minuteMillis, ExtensionMillis: new(int64(0))}))(t)
		l.sweep()
		l.expectFinished(0)
	})
}

func TestWhyNamesTheLongerPeriodOfAKey(t *testing.T) {
	nodetest.Run(t, minuteRetention(1, 1), func(t *testing.T, c *nodetest.Cluster) {
		must(c.Admin.SetRetention(t.Context(), api.Retention{FleetID: "default", TasksMillis: minuteMillis, KeysMillis: 60 * minuteMillis}))(t)
		id := finishedTasks(c, 1, api.TaskSpec{Action: "run", Target: "job", IdempotencyKey: "k"})[0]
		c.Advance(2 * time.Minute)
		expectText(t, whyDetails(c, id), "for its idempotency key")
	})
}

func TestExtensionNeedsFormat9(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.Format8 }}, func(t *testing.T, c *nodetest.Cluster) {
		c.ExpectCode("upgrade_not_finished", nodetest.Err(c.Nodes[0].SetRetention(t.Context(), minuteSetting("web", new(time.Duration(0))))))
		must(c.Admin.SetRetention(t.Context(), minuteSetting("web", nil)))(t)
		listed := must(c.Admin.Retentions(t.Context()))(t).Retentions[0]
		expect(t, "the extension", time.Duration(*listed.EffectiveExtensionMillis)*time.Millisecond, 30*24*time.Hour)
	})
}
