//go:build integration

package clustertest_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// beforeScopes returns the options of a cluster with format 6, and a function that upgrades it.
func beforeScopes() (nodetest.Options, func(*nodetest.Cluster)) {
	var format atomic.Uint32
	format.Store(uint32(ledger.Format6))
	return nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return uint8(format.Load()) }}, func(c *nodetest.Cluster) {
		format.Store(uint32(ledger.Format7))
		c.Eventually("format 7", func() error {
			if c.Nodes[0].Router().FormatOf(0) < ledger.Format7 {
				return errors.New("it has an earlier format")
			}
			return nil
		})
	}
}

// runEffect submits an effect that must run.
func (w way) runEffect(key, result string) {
	w.t.Helper()
	id := w.origin.Submit(w.spec(w.effect, key))
	copied := w.work(w.effect)
	w.complete(copied, result)
	w.expectResult(id, result)
}

func (w way) evictAtReceiver(id string) {
	w.check(nodetest.Err(w.receiver.Admin.SetRetention(w.t.Context(), api.Retention{FleetID: w.receiverFleet, TasksMillis: 60_000, KeysMillis: 60_000})))
	w.receiver.Eventually("the task to be deleted", func() error {
		if _, err := w.receiver.Admin.Task(w.t.Context(), id, 0); err == nil {
			return errors.New("it exists")
		}
		return nil
	})
}

func TestLinkedCommandIgnoresTheSitesTombstonesAndChildren(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		t.Run(fmt.Sprint("upgraded=", upgraded), func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
				device, upgrade := beforeScopes()
				device.Config = func(cfg *node.Config) { cfg.AutoApprove = []string{"dose:*"} }
				if !upgraded {
					device.MaxFormat = nil
				}
				l.moveTo(device)
				w := l.down()
				backup := node.RestoreConfig{Backup: l.hub.Backup(), ClusterKey: l.hub.Key()}
				w.runEffect("copy", `"once"`)
				upgrade(l.site)
				runOwn := func(key, parent string) string {
					own := w.spec(w.effect, key)
					own.FleetID = w.receiverFleet
					own.ParentTaskID = parent
					id := l.site.Submit(own)
					w.complete(w.work(w.effect), `"own"`)
					return id
				}
				w.evictAtReceiver(runOwn("evicted", ""))
				w.runEffect("evicted", `"command"`)
				runOwn("child", runOwn("parent", ""))
				w.runEffect("child", `"command"`)

				l.hub.Restore(backup)
				l.hub.AwaitState(l.hub.Submit(w.spec(w.effect, "copy")), "completed") // by its tombstone, without a worker
			})
		})
	}
}

func (l *linked) restoreSite(from node.RestoreConfig) {
	l.check(l.stop())
	l.site.Restore(from)
	l.start()
}

func TestLinkedKeysSurviveTwoRestoresInAnOutage(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		backup := node.RestoreConfig{Backup: l.site.Backup()}
		w.runEffect("sale", `"once"`)
		l.cut()
		l.restoreSite(backup)
		l.restoreSite(node.RestoreConfig{Backup: l.site.Backup()})
		l.reconnect()
		w.expectResult(w.origin.Submit(w.spec(w.effect, "sale")), `"once"`)
	})
}

func TestLinkedKeysSurviveRestoresAroundTheHubsUpgrade(t *testing.T) {
	hub, upgrade := beforeScopes()
	runLinked(t, hub, func(t *testing.T, l *linked) {
		w := l.up()
		oldest := node.RestoreConfig{Backup: l.site.Backup()}
		l.restoreSite(oldest)
		l.restoreSite(node.RestoreConfig{Backup: l.site.Backup()})
		upgrade(l.hub)
		w.runEffect("sale", `"once"`)
		l.check(l.stop())
		l.replace()
		l.restoreSite(oldest)
		w.expectResult(w.origin.Submit(w.spec(w.effect, "sale")), `"once"`)
	})
}

func TestLinkedKeysSurviveTwoRestoresAndANewRecord(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		l.restoreSite(node.RestoreConfig{Backup: l.site.Backup()})
		w.runEffect("first", `1`)
		backup := node.RestoreConfig{Backup: l.site.Backup()}
		w.runEffect("sale", `"once"`)
		l.restoreSite(backup)
		w.runEffect("second", `2`)
		l.check(l.stop())
		l.check(l.hub.Admin.RemoveSite(t.Context(), shop))
		added, err := l.hub.Admin.AddSite(t.Context(), api.NewSite{Name: shop})
		l.check(err)
		l.file.Token = added.Token
		l.start()
		w.expectResult(w.origin.Submit(w.spec(w.effect, "sale")), `"once"`)
	})
}
