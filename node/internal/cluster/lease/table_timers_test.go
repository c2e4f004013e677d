//go:build !race

// This single-goroutine test of six virtual hours would take minutes under the race detector.

package lease

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// In virtual time, every kind of timer fires at most one loop interval and one tick late. 100,000
// pending timers need no goroutines.
func TestTableTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		now := func() int64 { return time.Now().UnixMilli() }
		fired := map[string]time.Duration{}
		seen := func(what string) {
			if _, ok := fired[what]; !ok {
				fired[what] = time.Since(begin)
			}
		}
		handles := map[ledger.TaskID]sched.Handle{}
		names := map[ledger.TaskID]string{}
		d := NewTable(1, func(list []Ready) {
			for _, r := range list {
				id := ledger.NewTaskID(1, 0, uint64(uint32(r.Handle)))
				handles[id] = r.Handle
				if r.Band > 1 {
					seen("raised")
				}
			}
		})
		d.Now = now
		d.Lead(1, func(func(ledger.Brief) bool) {})
		d.Open(1, nil, now())
		// Slots are numbered sequentially, so a handle identifies its task.
		slot := uint64(0)
		task := func(name string, change func(*ledger.Brief)) ledger.TaskID {
			b := ledger.Brief{ID: ledger.NewTaskID(1, 0, slot), Fleet: "f", Capability: "do:it", State: ledger.StateReady, Priority: ledger.PriorityNormal,
				LeaseMillis: 30_000, CreatedMillis: now(), ReadyMillis: now()}
			slot++
			change(&b)
			names[b.ID] = name
			d.Applied([]ledger.Event{{Brief: b}})
			return b.ID
		}
		in := func(x time.Duration) int64 { return now() + x.Milliseconds() }
		leased := task("lease", func(*ledger.Brief) {})
		task("delay", func(b *ledger.Brief) { b.State, b.NotBeforeMillis = ledger.StateSubmitted, in(45*time.Second) })
		task("backoff", func(b *ledger.Brief) {
			b.State, b.NotBeforeMillis, b.Attempts = ledger.StateSubmitted, in(3*time.Hour), 2
		})
		task("deadline", func(b *ledger.Brief) { b.DeadlineMillis = in(5 * time.Hour) })
		task("raised", func(b *ledger.Brief) { b.DeadlineMillis = in(40 * time.Minute) })
		if len(d.LeaseTo([]sched.Handle{handles[leased]}, "a", 1, now(), nil)) != 1 {
			t.Fatal("not leased")
		}
		d.Confirm(leased, d.mu.slots[0].epoch)
		goroutines := runtime.NumGoroutine()
		for range 100_000 {
			task("", func(b *ledger.Brief) { b.State, b.NotBeforeMillis = ledger.StateSubmitted, in(90*24*time.Hour) })
		}
		if runtime.NumGoroutine() > goroutines || d.mu.wheel.pending < 100_000 {
			t.Errorf("%d goroutines for %d timers", runtime.NumGoroutine()-goroutines, d.mu.wheel.pending)
		}
		runTimers(d, func() bool { return len(fired) < 5 && time.Since(begin) < 6*time.Hour }, func(id ledger.TaskID) {
			if names[id] != "raised" {
				seen(names[id])
			}
		})
		for what, want := range map[string]time.Duration{"lease": 30*time.Second + leaseSlackMs*time.Millisecond, "delay": 45 * time.Second,
			"backoff": 3 * time.Hour, "deadline": 5 * time.Hour, "raised": 20 * time.Minute} {
			if late := fired[what] - want; late < 0 || late > TimerInterval+2*wheelTickMillis*time.Millisecond {
				t.Errorf("%s fired after %v, due after %v", what, fired[what], want)
			}
		}
	})
}

// runTimers mimics the timer loop while more returns true, and calls proposed for each task that gets a
// command.
func runTimers(d *Table, more func() bool, proposed func(ledger.TaskID)) {
	turn := time.NewTicker(TimerInterval)
	defer turn.Stop()
	for more() {
		now := <-turn.C
		cmds, _ := d.Due(now.UnixMilli())
		for _, c := range cmds {
			switch c := c.(type) {
			case *ledger.Expire:
				proposed(c.ID)
			case *ledger.Due:
				proposed(c.ID)
			case *ledger.Timeout:
				proposed(c.ID)
			}
		}
	}
}
