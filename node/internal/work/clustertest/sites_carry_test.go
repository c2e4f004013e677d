//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/link"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// uploadRuns records the runs of the uploads with the target "it".
type uploadRuns struct {
	mu     sync.Mutex // guards the other fields
	keys   []string
	starts map[string]time.Time
}

// serveUploads completes each such upload at once, and without a result, until the test ends.
func (l *linked) serveUploads() *uploadRuns {
	runs := &uploadRuns{starts: map[string]time.Time{}}
	m := nodetest.Manifest("server", 0, "store:it")
	m.FleetID, m.Dedicated = "hq", true
	l.check(nodetest.Err(l.hub.Admin.Register(l.t.Context(), m)))
	l.hub.Go(func(ctx context.Context) {
		for ctx.Err() == nil {
			got, _ := l.hub.Admin.Lease(ctx, api.LeaseRequest{AgentID: m.AgentID, Max: 100, WaitSeconds: 10})
			var done []api.Settlement
			runs.mu.Lock()
			for _, task := range got.Tasks {
				runs.keys = append(runs.keys, task.IdempotencyKey)
				runs.starts[task.IdempotencyKey] = time.Now()
				done = append(done, api.Settlement{TaskID: task.TaskID, Epoch: task.Epoch, Verdict: api.VerdictComplete})
			}
			runs.mu.Unlock()
			if len(done) > 0 {
				_, _ = l.hub.Admin.Settle(ctx, m.AgentID, done) // the test checks the results
			}
		}
	})
	return runs
}

func (r *uploadRuns) start(key string) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.starts[key]
}

// expect checks that the keys 0 to count-1 have run once each, and in order.
func (r *uploadRuns) expect(t *testing.T, count int) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, key := range r.keys {
		if key != fmt.Sprint(i) {
			t.Fatalf("the uploads ran as %v, want each once and in order", r.keys)
		}
	}
	if len(r.keys) != count {
		t.Fatalf("%d uploads ran, want %d", len(r.keys), count)
	}
}

func TestLinkUploadsInOneRoundTrip(t *testing.T) {
	const uploads = 12
	for _, c := range []struct {
		name     string
		interval time.Duration
		slowCopy bool // a poll for carriers is waiting too
	}{{"often", 2 * time.Second, false}, {"between comparisons", 20 * time.Second, false}, {"beside a slow copy", 100 * time.Millisecond, true}} {
		t.Run(c.name, func(t *testing.T) {
			runLinked(t, nodetest.Options{Shards: 2}, func(t *testing.T, l *linked) {
				w, runs := l.up(), l.serveUploads()
				if c.slowCopy {
					slow := w.spec(w.plain, "slow")
					slow.Target = "later"
					w.origin.Submit(slow)
				}
				l.hub.Advance(3 * time.Minute)                                          // a new session's comparisons are over
				w.origin.AwaitState(w.origin.Submit(w.spec(w.plain, "0")), "completed") // it may need a connection
				l.hub.Advance(11 * time.Second)
				before, began := l.uplink.Writes(), time.Now()
				for i := 1; i <= uploads; i++ {
					w.origin.AwaitState(w.origin.Submit(w.spec(w.plain, fmt.Sprint(i))), "completed")
					l.hub.Advance(c.interval)
				}
				others := 1 + int(time.Since(began)/api.LinkPollWait)
				if c.slowCopy { // its poll, and a comparison
					others += 2
				}
				if got := l.uplink.Writes() - before; got > uploads+others {
					t.Errorf("%d uploads took %d requests, want one each and at most %d others", uploads, got, others)
				}
				runs.expect(t, 1+uploads)
			})
		})
	}
}

func (l *linked) openCarriers() int {
	page, err := l.hub.Admin.Tasks(l.t.Context(), api.TaskFilter{Action: api.CarrierAction, States: []string{"submitted", "ready", "assigned", "running"}})
	l.check(err)
	return len(page.Tasks)
}

func TestOpenCarrierWithoutResultDelaysNoErasureOrPurge(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		l.hub.Advance(3 * time.Minute)
		id := w.origin.Submit(w.spec(w.plain, "k"))
		copied := w.work(w.plain)
		w.receiver.Settle("clerk", copied, api.Settlement{Verdict: api.VerdictComplete})
		w.origin.AwaitState(id, "completed")
		if open := l.openCarriers(); open != 1 {
			t.Fatalf("%d carriers are open, want 1", open)
		}
		w.check(nodetest.Err(w.receiver.Admin.Erase(t.Context(), copied.TaskID, "on request")))
		expectBulk(t, w.receiver.Admin, api.TaskFilter{Action: w.plain}, bulkOf(api.BulkPurge), "1")
		l.hub.Advance(2 * api.LinkPollWait)
		if open := l.openCarriers(); open != 0 {
			t.Errorf("%d carriers are open after the next poll, want 0", open)
		}
	})
}

func TestOpenCarrierOfAnOfflineSiteDelaysNoRetentionOrRemoval(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		up, down := l.up(), l.down()
		l.serveUploads()
		l.hub.Advance(3 * time.Minute)
		up.origin.AwaitState(up.origin.Submit(up.spec(up.plain, "0")), "completed")
		l.cut()
		down.retainAtOrigin(time.Minute)
		down.awaitDeletion(up.awaitCopy("0").TaskID)
		if open := l.openCarriers(); open != 1 {
			t.Fatalf("%d carriers are open, want 1", open)
		}
		l.check(l.hub.Admin.RemoveSite(t.Context(), shop))
		up.expectDone()
	})
}

func TestLinkClosesCarrierWithItsPollOrItsStop(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		l.serveUploads()
		l.hub.Advance(3 * time.Minute)
		w.origin.AwaitState(w.origin.Submit(w.spec(w.plain, "0")), "completed")
		before := l.uplink.Writes()
		l.hub.Advance(api.LinkPollWait)
		if open, requests := l.openCarriers(), l.uplink.Writes()-before; open != 0 || requests != 1 {
			t.Errorf("after a poll's interval, %d carriers are open and the link has sent %d requests, want 0 and 1", open, requests)
		}
		w.origin.AwaitState(w.origin.Submit(w.spec(w.plain, "1")), "completed")
		l.hub.Advance(time.Second)
		l.check(l.stop())
		if open := l.openCarriers(); open != 0 {
			t.Errorf("%d carriers are open after the link has stopped, want 0", open)
		}
	})
}

func TestLinkStartsCriticalUploadSoonOnThinLine(t *testing.T) {
	const backlog, limit = 600, 3 * time.Second
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w, runs := l.up(), l.serveUploads()
		l.thin(64_000)
		l.uplink.SetDelay(50 * time.Millisecond)
		specs := make([]api.TaskSpec, backlog)
		for i := range specs {
			specs[i] = w.spec(w.plain, fmt.Sprint(i))
			specs[i].Input = []byte(randomText(800))
		}
		l.check(nodetest.Err(l.site.Admin.SubmitBatch(t.Context(), specs)))
		for i := range 10 {
			l.hub.Advance(time.Duration(1000+170*i) * time.Millisecond)
			alarm := w.spec(w.plain, fmt.Sprint("alarm-", i))
			alarm.Priority = "critical"
			began := time.Now()
			w.origin.AwaitState(w.origin.Submit(alarm), "completed")
			waited := runs.start(alarm.IdempotencyKey).Sub(began)
			t.Logf("%s started after %v", alarm.IdempotencyKey, waited)
			if waited > limit {
				t.Errorf("%s started after %v, want at most %v", alarm.IdempotencyKey, waited, limit)
			}
		}
		if !runs.start(fmt.Sprint(backlog - 1)).IsZero() {
			t.Error("the backlog ended before the last alarm, want it to last")
		}
	})
}

// With several nodes, the link repeats the request at the next one. With one, it connects again and compares.
func TestLinkSurvivesLostResponsesToUploads(t *testing.T) {
	const rounds, batch = 4, 3
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			runLinked(t, nodetest.Options{Nodes: nodes}, func(t *testing.T, l *linked) {
				w, runs := l.up(), l.serveUploads()
				l.check(l.stop())
				line := &nodetest.LossyDialer{Host: l.uplink}
				cfg := l.config(l.site)
				cfg.Dial = line.Dial
				l.site.Go(func(ctx context.Context) { _ = link.Run(ctx, cfg) }) // the uploads show whether it runs
				l.hub.Advance(10 * time.Second)
				var count int
				submit := func() string {
					count++
					return w.origin.Submit(w.spec(w.plain, fmt.Sprint(count-1)))
				}
				for range rounds {
					w.origin.AwaitState(submit(), "completed") // the next request also closes its carrier
					line.Lose(1)
					var last string
					for range batch {
						last = submit()
						l.hub.Advance(150 * time.Millisecond)
					}
					w.origin.AwaitState(last, "completed")
				}
				w.expectDone()
				runs.expect(t, count)
				if line.Lost() != rounds {
					t.Errorf("%d responses were lost, want %d", line.Lost(), rounds)
				}
			})
		})
	}
}

func TestLinkKeepsOrderOfUploadsAndEffects(t *testing.T) {
	const backlog = 30
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		l.uplink.SetDelay(200 * time.Millisecond)
		actionOf := func(i int) string {
			if i%7 == 2 {
				return w.effect
			}
			return w.plain
		}
		for i := range backlog {
			w.origin.Submit(w.spec(actionOf(i), fmt.Sprint(i)))
			w.origin.Advance(150 * time.Millisecond)
		}
		var previous api.Task
		for i := range backlog {
			copied := w.awaitCopy(fmt.Sprint(i))
			if copied.CreatedAt.Before(previous.CreatedAt) {
				t.Errorf("copy %d was created at %v, want it after its predecessor at %v", i, copied.CreatedAt, previous.CreatedAt)
			}
			previous = copied
		}
	})
}

func TestLinkUploadsToHubWithoutCarry(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.Format7 }}, func(t *testing.T, l *linked) {
		w := l.up()
		l.serveUploads()
		before := l.uplink.Writes()
		w.origin.AwaitState(w.origin.Submit(w.spec(w.plain, "0")), "completed")
		l.hub.Advance(time.Second)
		if open, requests := l.openCarriers(), l.uplink.Writes()-before; open != 0 || requests < 5 {
			t.Errorf("%d carriers are open after %d requests, want none after the five separate steps", open, requests)
		}
	})
}

func TestLinkCarryIsValidatedAndRepeatable(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		l.check(l.stop())
		w := l.down()
		carry := func(s api.TaskSpec, closing ...api.Held) (api.LinkResults, error) {
			s.FleetID = ""
			tasks := []api.CarriedTask{{Held: api.Held{TaskID: "original", Epoch: 1}, CopySpec: api.CopySpec{Task: s}}}
			return l.site.Admin.LinkExchange(t.Context(), api.LinkExchange{LinkRef: api.LinkRef{Site: shop}, Carry: tasks, Close: closing})
		}
		l.site.ExpectCode("invalid_site", nodetest.Err(carry(w.spec(w.effect, "k"))))
		l.site.ExpectCode("batch_too_large", nodetest.Err(carry(w.spec(w.plain, "k"), make([]api.Held, api.MaxBatch+1)...)))
		w.expectDone()
		repeat := func() api.LinkResult {
			out, err := carry(w.spec(w.plain, "k"))
			l.check(err)
			return out.Results[0]
		}
		first := repeat()
		if again := repeat(); first.CarrierID == "" || first.Uncopied || again != first {
			t.Fatalf("got %+v and then %+v, want the same carrier with its copy", first, again)
		}
		w.complete(w.work(w.plain), `7`)
		l.site.AwaitState(first.CarrierID, "ready")
		if last := repeat(); last.CarrierID != first.CarrierID || last.Outcome == nil || string(last.Outcome.Result) != `7` {
			t.Fatalf("got %+v after the copy's end, want the result 7 of carrier %s", last, first.CarrierID)
		}
		if n := w.runReady(); n != 0 {
			t.Errorf("%d further copies ran, want 0", n)
		}
	})
}

func TestUploadWithAResultCanBeErasedOrPurgedAtOnce(t *testing.T) {
	for name, remove := range map[string]func(way, string){
		"erase": func(w way, id string) { w.check(nodetest.Err(w.hub.Admin.Erase(w.t.Context(), id, "on request"))) },
		"purge": func(w way, _ string) {
			expectBulk(w.t, w.hub.Admin, api.TaskFilter{Action: w.plain}, bulkOf(api.BulkPurge), "1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLinked(t, nodetest.Options{Shards: 2}, func(t *testing.T, l *linked) {
				w := l.up()
				l.hub.Advance(3 * time.Minute)
				id := w.origin.Submit(w.spec(w.plain, "k"))
				copied := w.work(w.plain)
				w.complete(copied, `"secret"`)
				w.expectResult(id, `"secret"`)
				remove(w, copied.TaskID)
				if open := l.openCarriers(); open != 0 {
					t.Errorf("%d carriers still have the result, want 0", open)
				}
			})
		})
	}
}

func TestUploadCanBeErasedOrPurgedAtOnceAfterAnOutage(t *testing.T) {
	for name, remove := range map[string]func(way, string){
		"erase": func(w way, id string) { w.check(nodetest.Err(w.hub.Admin.Erase(w.t.Context(), id, "on request"))) },
		"purge": func(w way, _ string) {
			expectBulk(w.t, w.hub.Admin, api.TaskFilter{Action: w.plain}, bulkOf(api.BulkPurge), "1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLinked(t, nodetest.Options{Shards: 2}, func(t *testing.T, l *linked) {
				w := l.up()
				l.hub.Advance(3 * time.Minute)
				id := w.origin.Submit(w.spec(w.plain, "k"))
				copied := w.work(w.plain)
				l.cut()
				w.complete(copied, `"secret"`)
				l.hub.Advance(3 * time.Second) // longer than the erasure's wait, but before the link's next comparison
				l.reconnect()
				w.expectResult(id, `"secret"`)
				remove(w, copied.TaskID)
			})
		})
	}
}

// A comparison that overlaps an outage releases the carrier that a poll is about to deliver.
func TestReleasedCarrierClosesWithoutAnotherComparison(t *testing.T) {
	runLinked(t, nodetest.Options{Shards: 2}, func(t *testing.T, l *linked) {
		w := l.up()
		l.hub.Advance(3 * time.Minute)
		id := w.origin.Submit(w.spec(w.plain, "k"))
		copied := w.work(w.plain)
		l.cut()
		w.complete(copied, `"secret"`)
		l.hub.Advance(6 * time.Second)
		l.reconnect()
		w.expectResult(id, `"secret"`)
		l.hub.Advance(time.Second)
		w.check(nodetest.Err(w.hub.Admin.Erase(t.Context(), copied.TaskID, "on request")))
	})
}

func TestChildOfAnUploadCanBePurgedAtOnce(t *testing.T) {
	runLinked(t, nodetest.Options{Shards: 2}, func(t *testing.T, l *linked) {
		w := l.up()
		l.hub.Advance(3 * time.Minute)
		id := w.origin.Submit(w.spec(w.plain, "k"))
		copied := w.work(w.plain)
		child := l.hub.Submit(api.TaskSpec{FleetID: shop, Action: "book", Target: "line", ParentTaskID: copied.TaskID})
		l.check(nodetest.Err(l.hub.Admin.Cancel(t.Context(), child, "not needed")))
		w.complete(copied, `"secret"`)
		w.expectResult(id, `"secret"`)
		expectBulk(t, l.hub.Admin, api.TaskFilter{Action: "book"}, bulkOf(api.BulkPurge), "1")
	})
}
