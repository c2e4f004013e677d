//go:build integration

package clustertest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func (w way) retainAtOrigin(d time.Duration) {
	w.check(nodetest.Err(w.origin.Admin.SetRetention(w.t.Context(), api.Retention{FleetID: w.fleet, TasksMillis: d.Milliseconds(), KeysMillis: d.Milliseconds()})))
}

// awaitDeletion waits until retention has deleted a task at its origin.
func (w way) awaitDeletion(id string) {
	w.hub.Advance(time.Minute)
	w.origin.Eventually("the task to be deleted", func() error {
		if _, err := w.origin.Admin.Task(w.t.Context(), id, 0); err == nil {
			return errors.New("it exists")
		}
		return nil
	})
}

// outcome answers a task's lease, if the receiver offers one, and describes how the task has ended.
func (w way) outcome(id, result string) string {
	got, err := w.receiver.Admin.Lease(w.t.Context(), api.LeaseRequest{AgentID: "clerk", Max: 1, WaitSeconds: 20})
	w.check(err)
	seen := "no run"
	for _, l := range got.Tasks {
		w.complete(l, result)
		found, err := w.receiver.Admin.Tasks(w.t.Context(), api.TaskFilter{Key: l.IdempotencyKey})
		w.check(err)
		seen = l.IdempotencyKey
		if len(found.Tasks) != 1 || found.Tasks[0].TaskID != l.TaskID {
			seen += " (not listed)"
		}
	}
	t, err := w.origin.Admin.Task(w.t.Context(), id, 20*time.Second)
	w.check(err)
	return fmt.Sprintf("%s: %s %s", seen, t.State, t.Result)
}

func originsRetentionEnds(w way) string {
	w.retainAtOrigin(time.Minute)
	defer w.retainAtOrigin(24 * time.Hour)
	var seen []string
	for i, input := range []string{`"coffee"`, `"coffee"`, `"tea"`} {
		s := w.spec(w.plain, "ticket")
		s.Input = json.RawMessage(input)
		id := w.origin.Submit(s)
		seen = append(seen, w.outcome(id, fmt.Sprint(i)))
		w.awaitDeletion(id)
	}
	return fmt.Sprint(seen)
}

func deviceIsOff(w way) string {
	device := w.receiver
	if w.site != nil {
		device = w.site
	}
	first := w.origin.Submit(w.spec(w.plain, "open"))
	w.outcome(first, `1`)
	w.retainAtOrigin(time.Minute)
	defer w.retainAtOrigin(24 * time.Hour)
	device.Nodes[0].Stop()
	w.hub.Advance(3 * time.Minute)
	device.Nodes[0].Restart()
	w.awaitDeletion(first)
	return w.outcome(w.origin.Submit(w.spec(w.plain, "open")), `2`)
}

func (w way) expectOutcome(s api.TaskSpec, result, want string) (id string) {
	w.t.Helper()
	id = w.origin.Submit(s)
	if got := w.outcome(id, result); got != want {
		w.t.Fatalf("the task with the input %s: got %q, want %q", s.Input, got, want)
	}
	return id
}

func (w way) restoreOrigin(backup node.RestoreConfig) {
	w.check(w.stop())
	w.origin.Restore(backup)
	w.start()
}

func TestRestoredOriginFindsTheLatestCopyOfAReusedKey(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		w.retainAtOrigin(time.Minute)
		backup := node.RestoreConfig{Backup: w.origin.Backup(), ClusterKey: w.origin.Key()}
		s := w.spec(w.plain, "k")
		w.awaitDeletion(w.expectOutcome(s, `1`, "k: completed 1"))
		w.expectOutcome(s, `2`, "k: completed 2")
		w.expectOutcome(w.spec(w.plain, "other"), `1`, "other: completed 1")

		w.restoreOrigin(backup)
		w.awaitDeletion(w.expectOutcome(s, `3`, "no run: completed 2"))
		w.expectOutcome(s, `4`, "k: completed 4")
		other := w.spec(w.plain, "other")
		other.Input = json.RawMessage(`{"n":2}`)
		w.expectOutcome(other, `2`, "other: completed 2")
		w.receiver.RestartAll()
		w.receiver.VerifyLedgers()
	})
}

func TestRestoredOriginalFindsItsSupersededCopy(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		w.retainAtOrigin(time.Minute)
		s := w.spec(w.plain, "k")
		w.check(w.stop())
		first := w.origin.Submit(s)
		backup := node.RestoreConfig{Backup: w.origin.Backup(), ClusterKey: w.origin.Key()}
		w.start()
		w.outcome(first, `1`)
		w.awaitDeletion(first)
		w.expectOutcome(s, `2`, "k: completed 2")
		w.receiver.RestartAll()

		w.restoreOrigin(backup)
		if got, want := w.outcome(first, `3`), "no run: completed 1"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestLinkedEffectRunsAgainAfterItsKeyHasExpired(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		t.Run(fmt.Sprint("evicted=", evicted), func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
				l.moveTo(nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) {
					cfg.AutoApprove = []string{"pay:*"}
					cfg.EffectKeyRetention = time.Minute
				}})
				w := l.up()
				w.retainAtOrigin(time.Minute)
				backup := node.RestoreConfig{Backup: l.site.Backup()}
				s := w.spec(w.effect, "rent")
				first := w.expectOutcome(s, `1`, "rent: completed 1")
				if evicted {
					w.evictAtReceiver(w.awaitCopy("rent").TaskID)
				}
				w.awaitDeletion(first)
				l.hub.Advance(3 * time.Minute)
				w.expectOutcome(s, `2`, "rent: completed 2")
				l.hub.RestartAll()
				l.hub.VerifyLedgers()

				w.restoreOrigin(backup)
				w.expectResult(w.origin.Submit(s), `2`)
			})
		})
	}
}
