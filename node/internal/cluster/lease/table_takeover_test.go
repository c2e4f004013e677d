package lease

import (
	"reflect"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// listBacklog is a Backlog of briefs in ID order.
type listBacklog struct {
	list   []task.Brief
	packer task.BriefPacker
}

func (b *listBacklog) Len() int { return len(b.list) }

func (b *listBacklog) Next() (p task.PackedBrief, ok bool) {
	if len(b.list) == 0 {
		return p, false
	}
	p, _ = b.packer.Pack(b.list[0])
	b.list = b.list[1:]
	return p, true
}

func (b *listBacklog) Take(id ledger.TaskID) (p task.PackedBrief, ok bool) {
	at, ok := slices.BinarySearchFunc(b.list, id, func(x task.Brief, id ledger.TaskID) int { return x.ID.Compare(id) })
	if ok {
		p, _ = b.packer.Pack(b.list[at])
		b.list = slices.Delete(b.list, at, at+1)
	}
	return p, ok
}

const takeoverMillis = scriptStart + 100_000

// takeover is a table whose backlog takes several steps. A few of the tasks are delayed or suspended.
type takeover struct {
	*Table
	tasks   []task.Brief
	backlog *listBacklog
	queue   []sched.Handle
}

func newTakeover() *takeover {
	x := &takeover{}
	x.Table = NewTable(1, func(list []Ready) {
		for _, r := range list {
			x.queue = append(x.queue, r.Handle)
		}
	})
	for i := range int64(3 * stepSlots) {
		b := task.Brief{ID: ledger.NewTaskID(1, scriptStart+i, 1), Fleet: "f", Capability: "a:b", State: ledger.StateReady, LeaseMillis: 60_000, ReadyMillis: scriptStart + i}
		if i%20 == 1 {
			b.State = ledger.StateSubmitted
			b.NotBeforeMillis = takeoverMillis
			b.Suspended = i%40 == 1
		}
		x.tasks = append(x.tasks, b)
	}
	x.backlog = &listBacklog{list: slices.Clone(x.tasks)}
	x.LeadWithBacklog(2, slices.Values([]task.Brief(nil)), x.backlog)
	return x
}

func (x *takeover) leaseAll() []Grant { return x.LeaseTo(x.queue, "new", 1, takeoverMillis, nil) }

func (x *takeover) cancel(b task.Brief) {
	x.Applied([]task.Event{{Brief: task.Brief{ID: b.ID, State: ledger.StateCancelled}, From: b.State}})
}

func TestLargeBacklogIsLoadedAndQueuedInSteps(t *testing.T) {
	x := newTakeover()
	if loaded := len(x.tasks) - x.backlog.Len(); loaded > 0 {
		t.Fatalf("the shard's goroutine loaded %d tasks, want none", loaded)
	}
	var done int
	checkStep := func() {
		now := len(x.tasks) - x.backlog.Len() + int(x.mu.queued)
		if now-done > stepSlots {
			t.Fatalf("%d slots were loaded or queued under one lock, want at most %d", now-done, stepSlots)
		}
		done = now
	}
	cancelled := map[ledger.TaskID]bool{}
	r := testseed.Rand(1, 1)
	x.yield = func() {
		checkStep()
		for range 10 {
			b := x.tasks[r.IntN(len(x.tasks))]
			x.cancel(b)
			cancelled[b.ID] = true
		}
		checkStep()
	}
	x.Load()
	checkStep()
	x.Open(2, nil, takeoverMillis)
	checkStep()
	want := slices.DeleteFunc(x.tasks, func(b task.Brief) bool { return cancelled[b.ID] || b.State != ledger.StateReady })
	if got := x.leaseAll(); !slices.EqualFunc(got, want, func(g Grant, b task.Brief) bool { return g.ID == b.ID }) {
		t.Errorf("got %d leases, want the %d ready tasks, oldest first", len(got), len(want))
	}
}

func TestUnloadedTasksBehaveLikeLoadedOnes(t *testing.T) {
	trace := func(x *takeover) (results []any) {
		const oldEpoch = 1<<EpochTermShift | 1
		r := testseed.Rand(1, 1)
		var reports []Report
		for range 200 {
			b := x.tasks[r.IntN(len(x.tasks))]
			switch r.IntN(5) {
			case 0:
				x.cancel(b)
			case 1:
				lease, verdict := x.Renew(&RenewRequest{ID: b.ID, Agent: "old", Epoch: oldEpoch}, takeoverMillis)
				results = append(results, lease, verdict)
			case 2:
				reports = append(reports, Report{ID: b.ID, Agent: "old", Epoch: oldEpoch})
			case 3:
				b.State = ledger.StateReady
				b.Suspended = false
				x.Applied([]task.Event{{Brief: b, From: ledger.StateSubmitted}})
			default:
				results = append(results, x.Inherited(b.ID))
			}
		}
		x.Open(2, reports, takeoverMillis)
		due, _ := x.Due(takeoverMillis + 1000)
		counts := map[string]*TableCounts{}
		x.Counts(counts)
		return append(results, len(due), counts, x.leaseAll())
	}
	eager := newTakeover()
	eager.Lead(2, slices.Values(eager.tasks))
	want := trace(eager)
	for i, got := range trace(newTakeover()) {
		if !reflect.DeepEqual(got, want[i]) {
			t.Fatalf("result %d of %d, a %T, differs from that of a loaded table", i, len(want), got)
		}
	}
}

func TestTermMayEndDuringAnyStep(t *testing.T) {
	for last := range 7 {
		x := newTakeover()
		step := 0
		x.yield = func() {
			if step == last {
				x.Lead(3, slices.Values(x.tasks[:1]))
			}
			step++
		}
		x.Open(2, nil, takeoverMillis)
		x.Open(3, nil, takeoverMillis)
		if got := x.leaseAll(); len(x.queue) != 1 || len(got) != 1 {
			t.Errorf("new term in step %d: %d tasks were queued and %d leased, want 1", last, len(x.queue), len(got))
		}
	}
}

// An autoscaler would take the count of a partly loaded table for a shrinking queue.
func TestCountsIncludeUnloadedTasks(t *testing.T) {
	for name, count := range map[string]func(*takeover) any{
		"counts": func(x *takeover) any {
			counts := map[string]*TableCounts{"a:b": {}}
			x.Counts(counts)
			return *counts["a:b"]
		},
		"waiting": func(x *takeover) any {
			sum := 0
			x.EachWaiting(nil, func(_ *task.Brief, tasks int) { sum += tasks })
			return sum
		},
		"rivals": func(x *takeover) any {
			sum := 0
			x.rivals(&slot{brief: x.tasks[0]}, func(*slot) { sum++ })
			return sum
		},
	} {
		loaded := newTakeover()
		loaded.Load()
		if got, want := count(newTakeover()), count(loaded); got != want {
			t.Errorf("%s: got %+v before the load, want %+v", name, got, want)
		}
	}
}
