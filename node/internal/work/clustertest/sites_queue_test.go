//go:build integration

package clustertest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// queueScenarios return what a user sees. They submit at w.origin and work at w.receiver, which may be one cluster.
var queueScenarios = []struct {
	name string
	run  func(way) string
	want string
}{
	{"order", backlogOrder, "[0 1 2 3 4 5 6 7]"},
	{"pause", pausedBacklog, "[fleet: 0 started capability: 0 started task: 1 started]"},
	{"dead letters", retriedDeadLetters, "2 retried; 0 left; 0 ran again"},
	{"keys", keysOfTheHandler, "[true true]"},
	{"the origin's retention ends", originsRetentionEnds, "[ticket: completed 0 ticket: completed 1 ticket: completed 2]"},
	{"the device is off for longer than the retention", deviceIsOff, "open: completed 2"},
	{"deadline", missedDeadline, "timed_out after 30s"},
	{"no worker", missingWorker, "explained: true"},
	{"stopped worker", stoppedWorker, "alarm"},
}

func TestLinkBehavesLikeTheQueue(t *testing.T) {
	runAll := func(t *testing.T, w way) {
		for _, s := range queueScenarios {
			if got := s.run(w); got != s.want {
				t.Errorf("%s: got %q, want %q", s.name, got, s.want)
			}
		}
		w.origin.VerifyLedgers()
	}
	t.Run("direct", func(t *testing.T) {
		options := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"dose:*"} }}
		nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
			c.Register("clerk", "count:*", "dose:*")
			runAll(t, way{&linked{t: t, hub: c}, c, c, api.DefaultFleet, api.DefaultFleet, "count", "dose"})
		})
	})
	eachWay(t, runAll)
}

func backlogOrder(w way) string {
	if w.site != nil {
		w.check(w.stop())
	}
	keys := make([]string, 8)
	for i := range keys {
		w.hub.Advance(500 * time.Millisecond)
		w.origin.Submit(w.spec(w.plain, fmt.Sprint(i)))
	}
	if w.site != nil {
		w.start()
	}
	for i := range keys {
		l := w.work(w.plain)
		keys[i] = l.IdempotencyKey
		w.complete(l, `1`)
	}
	return fmt.Sprint(keys)
}

// runReady completes the tasks that the receiver offers now, and returns their number.
func (w way) runReady() int {
	got, err := w.receiver.Admin.Lease(w.t.Context(), api.LeaseRequest{AgentID: "clerk", Max: 10, WaitSeconds: 1})
	w.check(err)
	for _, l := range got.Tasks {
		w.complete(l, `1`)
	}
	return len(got.Tasks)
}

func pausedBacklog(w way) string {
	var seen []string
	for _, kind := range []string{"fleet", "capability", "task"} {
		running := w.origin.Submit(w.spec(w.plain, kind+"-running"))
		lease := w.work(w.plain)
		first, second := w.origin.Submit(w.spec(w.effect, kind+"-1")), w.origin.Submit(w.spec(w.effect, kind+"-2"))
		w.hub.Advance(20 * time.Second)
		pause := map[string]api.Pause{"fleet": {FleetID: w.fleet}, "capability": {Capability: w.effect + ":*"}, "task": {TaskID: first}}[kind]
		w.check(nodetest.Err(w.origin.Admin.PauseTasks(w.t.Context(), pause)))
		w.hub.Advance(2 * api.LinkWatchInterval)
		w.complete(lease, `1`)
		w.expectResult(running, `1`)
		started := w.runReady()
		seen = append(seen, fmt.Sprintf("%s: %d started", kind, started))
		w.check(nodetest.Err(w.origin.Admin.ResumeTasks(w.t.Context(), pause)))
		for range 2 - started {
			w.complete(w.work(w.effect), `1`)
		}
		w.expectResult(first, `1`)
		w.expectResult(second, `1`)
	}
	return fmt.Sprint(seen)
}

func (w way) failForGood(l api.Lease) {
	w.receiver.Settle("clerk", l, api.Settlement{Verdict: api.VerdictFail, Error: "bad deploy", NoRetry: true, NotDone: true})
}

func retriedDeadLetters(w way) string {
	var ids []string
	for _, action := range []string{w.plain, w.effect} {
		id := w.origin.Submit(w.spec(action, "dead-"+action))
		w.failForGood(w.work(action))
		ids = append(ids, w.origin.AwaitState(id, "failed").TaskID)
	}
	w.hub.Advance(3 * time.Minute) // a link is idle by now
	filter := api.TaskFilter{DeadLetters: true, Error: "bad deploy"}
	retried, err := w.receiver.Admin.Bulk(w.t.Context(), filter, api.BulkRequest{Verb: api.BulkRetry}, nil)
	w.check(err)
	w.hub.Advance(10 * time.Second)
	for range retried.Done {
		w.complete(w.receiver.Lease("clerk"), `"fixed"`)
	}
	for _, id := range ids[:retried.Done] {
		w.expectResult(id, `"fixed"`)
	}
	left, err := w.origin.Admin.Tasks(w.t.Context(), filter)
	w.check(err)
	return fmt.Sprintf("%d retried; %d left; %d ran again", retried.Done, len(left.Tasks), w.runReady())
}

func keysOfTheHandler(w way) string {
	var same []bool
	for _, key := range []string{"order-17", strings.Repeat("k", 512)} {
		id := w.origin.Submit(w.spec(w.plain, key))
		l := w.work(w.plain)
		w.complete(l, `1`)
		w.expectResult(id, `1`)
		found, err := w.receiver.Admin.Tasks(w.t.Context(), api.TaskFilter{Key: key})
		w.check(err)
		same = append(same, l.IdempotencyKey == key && len(found.Tasks) == 1 && found.Tasks[0].IdempotencyKey == key)
	}
	return fmt.Sprint(same)
}

func missedDeadline(w way) string {
	s := w.spec(w.plain, "late")
	s.Deadline = new(time.Now().Add(30 * time.Second))
	task := w.origin.AwaitState(w.origin.Submit(s), "timed_out")
	return fmt.Sprint(task.State, " after ", task.CompletedAt.Sub(task.CreatedAt).Round(10*time.Second))
}

// narrowClerk leaves the receiver with a worker for only one target.
func (w way) narrowClerk(target string) {
	m := nodetest.Manifest("clerk", 0, w.plain+":"+target)
	if w.receiverFleet == shop {
		m.FleetID, m.Dedicated = "hq", true
	}
	w.check(nodetest.Err(w.receiver.Admin.Register(w.t.Context(), m)))
}

func missingWorker(w way) string {
	w.narrowClerk("alarm")
	id := w.origin.Submit(w.spec(w.plain, "unserved"))
	w.hub.Advance(10 * time.Second)
	why, err := w.origin.Admin.Why(w.t.Context(), id)
	w.check(err)
	return fmt.Sprint("explained: ", strings.Contains(why.Summary, "worker") && strings.Contains(why.Summary, "can do "+w.plain+":it"))
}

func stoppedWorker(w way) string {
	w.narrowClerk("alarm")
	w.origin.Nodes[0].MustSubmitMany(api.MaxLinkHeld+10, w.spec(w.plain, ""))
	w.hub.Advance(2 * time.Second)
	s := w.spec(w.plain, "alarm")
	s.Target = "alarm"
	w.origin.Submit(s)
	return w.work(w.plain).Target
}

func TestLinkedRetryAtBothClustersRunsOnce(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		for _, variant := range []string{"failure not reported", "both retry", "large result", "origin restored"} {
			id := w.origin.Submit(w.spec(w.effect, variant))
			first := w.work(w.effect)
			w.hub.Advance(time.Second)
			if variant == "failure not reported" {
				w.check(w.stop())
			}
			w.failForGood(first)
			w.hub.Advance(time.Second)
			w.check(w.stop())
			w.check(nodetest.Err(w.receiver.Admin.Retry(t.Context(), first.TaskID)))
			result := `"paid"`
			switch variant {
			case "both retry":
				w.check(nodetest.Err(w.origin.Admin.Retry(t.Context(), id)))
			case "origin restored":
				w.origin.Restore(node.RestoreConfig{Backup: w.origin.Backup(), ClusterKey: w.origin.Key()})
			case "large result":
				result = `"` + strings.Repeat("x", 200<<10) + `"`
			}
			again := w.work(w.effect)
			record := w.receiver.Submit(api.TaskSpec{FleetID: w.receiverFleet, Action: w.plain, Target: "record", Compliance: json.RawMessage(`{"data_classification":"phi"}`)})
			w.complete(w.work(w.plain), `"diagnosis"`)
			w.check(nodetest.Err(w.receiver.Admin.Task(api.WithCreator(t.Context(), again.TaskID), record, 0)))
			w.complete(again, result)
			w.origin.RestartAll()
			w.start()
			if p := w.expectResult(id, result).Provenance; p == nil || !slices.Contains(p.Classes, "phi") {
				t.Errorf("%s: the provenance is %+v, want the class phi", variant, p)
			}
			w.expectDone()
		}
		w.origin.VerifyLedgers()
	})
}

func TestLinkedDeadlineSurvivesAClockCorrection(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		var behind atomic.Int64
		behind.Store(int64(72 * time.Hour))
		l.moveTo(nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) {
			cfg.Now = func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
		}})
		w := l.down()
		deadline := time.Now().Add(2 * time.Hour)
		copies := map[string]string{}
		for _, action := range []string{w.plain, w.effect} {
			s := w.spec(action, action)
			s.Deadline = &deadline
			id := w.origin.Submit(s)
			copies[w.awaitCopy(action).TaskID] = id
		}
		behind.Store(0)
		l.hub.Advance(3 * time.Minute)
		for range copies {
			got := w.receiver.Lease("clerk")
			if copies[got.TaskID] == "" || got.Deadline == nil || got.Deadline.Sub(deadline).Abs() > time.Minute {
				t.Fatalf("got task %s with the deadline %v, want the first copy with %v", got.TaskID, got.Deadline, deadline)
			}
			w.complete(got, `1`)
			w.expectResult(copies[got.TaskID], `1`)
		}
		w.expectDone()
	})
}

// moveTo replaces the site's device.
func (l *linked) moveTo(device nodetest.Options) {
	l.check(l.stop())
	l.replace()
	l.site = nodetest.Start(l.t, device)
	l.site.Register("clerk", "count:*", "dose:*")
	l.start()
}

func TestLinkedKeysBelongToTheirOrigin(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1, Shards: 4}, func(t *testing.T, l *linked) {
		run := func(w way, result string) {
			t.Helper()
			id := w.origin.Submit(w.spec(w.plain, "order-17"))
			w.complete(w.work(w.plain), result)
			w.expectResult(id, result)
		}
		run(l.down(), `"command"`)
		run(l.up(), `"upload"`)
		l.moveTo(nodetest.Options{Nodes: 1})
		backup := l.site.Backup()
		run(l.up(), `"new device"`)
		for _, newToken := range []bool{false, true} {
			l.check(l.stop())
			if newToken {
				l.replace()
			}
			l.site.Restore(node.RestoreConfig{Backup: backup})
			l.start()
			w := l.up()
			w.expectResult(w.origin.Submit(w.spec(w.plain, "order-17")), `"new device"`)
		}
	})
}

func TestLinkFindsCopiesFromBeforeKeysHadScopes(t *testing.T) {
	var format atomic.Uint32
	format.Store(uint32(ledger.Format6))
	runLinked(t, nodetest.Options{Nodes: 1, Shards: 2, MaxFormat: func(string) uint8 { return uint8(format.Load()) }}, func(t *testing.T, l *linked) {
		w := l.up()
		failed := w.origin.Submit(w.spec(w.effect, "failed"))
		first := w.work(w.effect)
		w.failForGood(first)
		w.origin.AwaitState(failed, "failed")
		backup := l.site.Backup()
		done := w.origin.Submit(w.spec(w.effect, "done"))
		w.complete(w.work(w.effect), `"once"`)
		w.expectResult(done, `"once"`)

		format.Store(uint32(ledger.Format7))
		l.hub.Eventually("format 7", func() error {
			if l.hub.Nodes[0].Router().FormatOf(0) < ledger.Format7 {
				return errors.New("it has an earlier format")
			}
			return nil
		})
		w.check(nodetest.Err(w.origin.Admin.Retry(t.Context(), failed)))
		if again := w.work(w.effect); again.TaskID != first.TaskID {
			t.Errorf("the retry ran task %s, want the earlier copy %s", again.TaskID, first.TaskID)
		}
		l.site.Restore(node.RestoreConfig{Backup: backup})
		w.expectResult(w.origin.Submit(w.spec(w.effect, "done")), `"once"`)
	})
}

func TestLinkedPauseEndsWithItsLink(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.down()
		w.origin.Submit(w.spec(w.plain, "k"))
		w.awaitCopy("k")
		l.check(nodetest.Err(l.hub.Admin.PauseTasks(t.Context(), api.Pause{FleetID: shop})))
		l.hub.Advance(2 * api.LinkWatchInterval)
		l.check(l.stop())
		tooMany := api.LinkExchange{LinkRef: api.LinkRef{Site: shop}, Pause: []api.CopyPause{{CarrierIDs: make([]string, api.MaxLinkHeldTotal+1)}}}
		got, err := l.site.Admin.LinkExchange(t.Context(), tooMany)
		l.check(err)
		l.site.ExpectCode("batch_too_large", got.Results[0].Error)
		l.site.RestartAll()
		l.site.Submit(api.TaskSpec{Action: w.plain, Target: "it"})
		if n := w.runReady(); n != 1 {
			t.Fatalf("%d tasks started, want only the site's own", n)
		}
		l.check(l.site.Admin.RemoveSite(t.Context(), shop))
		w.work(w.plain)
	})
}
