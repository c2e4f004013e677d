package lease

import (
	"context"
	"errors"
	"iter"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// surveyedBacklog is a listBacklog that supports a survey.
type surveyedBacklog struct {
	listBacklog
	all []task.PackedBrief
}

func (b *surveyedBacklog) All() iter.Seq[task.PackedBrief] { return slices.Values(b.all) }

// orderFixture holds the tables of one node, and an agent that leases every entry as soon as it is queued.
type orderFixture struct {
	takeovers Takeovers
	serial    int64
	leased    []ledger.TaskID
}

func (f *orderFixture) brief(shard uint32, capability string, priority task.Priority) task.Brief {
	f.serial++
	millis := scriptStart + f.serial
	return task.Brief{ID: ledger.NewTaskID(shard, millis, 1), Fleet: "f", Capability: capability, State: ledger.StateReady,
		Priority: priority, LeaseMillis: 60_000, CreatedMillis: millis, ReadyMillis: millis}
}

func (f *orderFixture) backlog(shard uint32) (list []task.Brief) {
	for range 2*stepSlots + 1 {
		list = append(list, f.brief(shard, "a:b", task.PriorityNormal))
	}
	return list
}

// lead starts term 2 of a shard, up to the recovery of its leases.
func (f *orderFixture) lead(shard uint32, tasks []task.Brief) (d *Table) {
	d = NewTable(shard, func(list []Ready) {
		for _, r := range list {
			for _, g := range d.LeaseTo([]sched.Handle{r.Handle}, "a", 1, takeoverMillis, nil) {
				f.leased = append(f.leased, g.ID)
			}
		}
	})
	d.Takeovers = &f.takeovers
	d.Now = func() int64 { return takeoverMillis }
	backlog := &surveyedBacklog{listBacklog: listBacklog{list: slices.Clone(tasks)}}
	for _, b := range tasks {
		p, _ := backlog.packer.Pack(b)
		backlog.all = append(backlog.all, p)
	}
	d.LeadWithBacklog(2, slices.Values([]task.Brief(nil)), backlog)
	d.Begin(2)
	return d
}

func (f *orderFixture) submit(d *Table, capability string, priority task.Priority) task.Brief {
	b := f.brief(d.shard, capability, priority)
	d.Applied([]task.Event{{Brief: b}})
	return b
}

// expect checks the leases since the last call.
func (f *orderFixture) expect(t *testing.T, when string, want ...task.Brief) {
	t.Helper()
	if len(f.leased) != len(want) {
		t.Fatalf("%s: %d tasks were leased, want %d", when, len(f.leased), len(want))
	}
	for k, id := range f.leased {
		if id != want[k].ID {
			t.Fatalf("%s: lease %d is of task %d, want task %d", when, k, id.Millis()-scriptStart, want[k].ID.Millis()-scriptStart)
		}
	}
	f.leased = nil
}

func TestNewTasksFollowALoadingBacklog(t *testing.T) {
	var f orderFixture
	want := f.backlog(1)
	d := f.lead(1, want)
	submit := func() { want = append(want, f.submit(d, "a:b", task.PriorityNormal)) }
	submit()
	d.Survey()
	submit()
	d.yield = submit
	d.Open(2, nil, takeoverMillis)
	submit()
	f.expect(t, "after the load", want...)
}

func TestOnlyTasksThatWouldOvertakeWaitForTheLoad(t *testing.T) {
	var f orderFixture
	backlog := f.backlog(1)
	deep := f.brief(1, "a:b", task.PriorityHigh)
	nearDeadline := f.brief(1, "deadline:b", task.PriorityLow)
	nearDeadline.DeadlineMillis = takeoverMillis + 1000
	delayed := f.brief(1, "delayed:b", task.PriorityCritical)
	delayed.State = ledger.StateSubmitted
	d := f.lead(1, append(backlog, deep, nearDeadline, delayed))

	unrelated := f.submit(d, "other:b", task.PriorityLow)
	d.Survey()
	f.expect(t, "another capability", unrelated)
	f.expect(t, "a higher priority", f.submit(d, "a:b", task.PriorityCritical))
	f.expect(t, "only delayed rivals", f.submit(d, "delayed:b", task.PriorityLow))
	otherFleet := f.brief(1, "a:b", task.PriorityLow)
	otherFleet.Fleet = "g"
	d.Applied([]task.Event{{Brief: otherFleet}})
	f.expect(t, "another fleet", otherFleet)

	later := []task.Brief{f.submit(d, "a:b", task.PriorityHigh), f.submit(d, "deadline:b", task.PriorityHigh)}
	f.expect(t, "no higher priority")
	d.Open(2, nil, takeoverMillis)
	f.expect(t, "after the load", slices.Concat([]task.Brief{nearDeadline, deep}, later, backlog)...)
}

func TestChangesDuringALoadKeepTheOrder(t *testing.T) {
	for _, from := range []ledger.State{ledger.StateSubmitted, ledger.StateRunning} { // a due timer, and a retry
		var f orderFixture
		tasks := f.backlog(1)
		changed := tasks[0]
		changed.ReadyMillis = takeoverMillis
		tasks[0].State = from
		d := f.lead(1, tasks)
		d.Survey()
		cancelled := f.submit(d, "a:b", task.PriorityNormal)
		cancelled.State = ledger.StateCancelled
		d.yield = func() {
			d.yield = func() {}
			d.Applied([]task.Event{{Brief: changed, From: from}, {Brief: cancelled, From: ledger.StateReady}})
		}
		d.Open(2, nil, takeoverMillis)
		f.expect(t, "ready after "+from.String(), append(tasks[1:], changed)...)
	}
}

func TestShardsThatStartTogetherShareTheOrder(t *testing.T) {
	var f orderFixture
	serving := f.lead(1, nil)
	serving.Open(2, nil, takeoverMillis)
	empty := f.lead(2, nil)
	f.lead(3, f.backlog(3)).Survey()
	empty.Open(2, nil, takeoverMillis)
	waiting := f.submit(empty, "a:b", task.PriorityNormal)
	f.takeovers.End(3, 1)
	f.expect(t, "a shard that started with the backlog's")
	f.expect(t, "a shard that was serving", f.submit(serving, "a:b", task.PriorityNormal))
	f.takeovers.End(3, 2)
	f.expect(t, "an abandoned takeover", waiting)
}

func TestFirstLeaseDoesNotWaitForTheWholeQueue(t *testing.T) {
	var f orderFixture
	d := f.lead(1, f.backlog(1))
	d.yield = func() {
		if unsent := int(d.mu.queued) - len(f.leased); unsent > stepSlots {
			t.Fatalf("%d entries wait for the scheduler, want at most %d", unsent, stepSlots)
		}
	}
	d.Open(2, nil, takeoverMillis)
}

func TestSmallBacklogDelaysNoNewTask(t *testing.T) {
	var f orderFixture
	d := f.lead(1, f.backlog(1)[:stepSlots])
	f.expect(t, "during lease recovery", f.submit(d, "a:b", task.PriorityNormal))
}

func TestFewReadyTasksDelayNewOnesOnlyDuringTheLoad(t *testing.T) {
	var f orderFixture
	tasks := f.backlog(1)
	for k := stepSlots; k < len(tasks); k++ {
		tasks[k].State = ledger.StateSubmitted
	}
	d := f.lead(1, tasks)
	d.Survey()
	waiting := f.submit(d, "a:b", task.PriorityNormal)
	f.expect(t, "during the load")
	d.Load()
	f.expect(t, "during lease recovery", waiting)
}

func TestStartedWorkPrecedesALoadingBacklog(t *testing.T) {
	var f orderFixture
	d := f.lead(1, f.backlog(1))
	d.Survey()
	resumed := f.brief(1, "a:b", task.PriorityNormal)
	resumed.HasSteps = true
	d.Applied([]task.Event{{Brief: resumed}})
	f.expect(t, "a workflow with a saved step", resumed)
}

func TestLostLeadershipEndsTheWaitOfOtherShards(t *testing.T) {
	var f orderFixture
	deposed := f.lead(1, f.backlog(1))
	waiting := f.submit(f.lead(2, nil), "a:b", task.PriorityNormal)
	f.expect(t, "before the survey")
	deposed.Follow()
	f.expect(t, "after the loss of leadership", waiting)
}

func TestWaitLastsUntilALargeBacklogIsQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f orderFixture
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		f.lead(2, nil)
		if err := f.takeovers.Wait(cancelled); err != nil {
			t.Errorf("without a backlog: %v", err)
		}
		d := f.lead(1, f.backlog(1))
		if err := f.takeovers.Wait(cancelled); !errors.Is(err, context.Canceled) {
			t.Errorf("before the survey: got %v, want the context's error", err)
		}
		done := make(chan error, 1)
		go func() { done <- f.takeovers.Wait(t.Context()) }()
		synctest.Wait()
		d.Survey()
		synctest.Wait()
		if len(done) > 0 {
			t.Error("Wait returned before the load")
		}
		d.Open(2, nil, takeoverMillis)
		if err := <-done; err != nil {
			t.Errorf("after the load: %v", err)
		}
	})
}
