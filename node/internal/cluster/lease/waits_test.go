package lease

import (
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// waitFixture is a table with one task, whose next release stalls its group.
type waitFixture struct {
	*Table
	brief  ledger.Brief
	now    int64
	queued []Ready
}

func newWaitFixture(deadline int64) *waitFixture {
	f := &waitFixture{now: 1000, brief: ledger.Brief{ID: ledger.NewTaskID(1, 1, 1), Capability: "a:b", State: ledger.StateReady,
		Priority: ledger.PriorityHigh, LeaseMillis: 60_000, DeadlineMillis: deadline}}
	f.Table = NewTable(1, func(list []Ready) { f.queued = append(f.queued, list...) })
	f.Now = func() int64 { return f.now }
	f.CanPin.Store(true)
	f.lead(1, nil)
	f.addReleases(f.mu.slots[0], stallReleases-1, f.now)
	return f
}

func (f *waitFixture) lead(term uint64, pin *ledger.Pin, reports ...Report) {
	f.Lead(term, func(yield func(ledger.Brief) bool) { yield(f.brief) })
	f.RestorePins(func(yield func(ledger.Pin) bool) { _ = pin != nil && yield(*pin) })
	f.Open(term, reports, f.now)
}

// lease leases the task, and returns a release of that lease.
func (f *waitFixture) lease() *ledger.EndAttempt {
	g := f.LeaseTo([]sched.Handle{f.queued[len(f.queued)-1].Handle}, "a", 1, f.now, nil)[0]
	f.queued = nil
	f.Confirm(g.ID, g.Epoch)
	return &ledger.EndAttempt{Observed: ledger.ObservedRelease, DelayMillis: 30_000, Fail: ledger.Fail{ID: g.ID, Agent: "a", Epoch: g.Epoch}}
}

func (f *waitFixture) advance(millis int64) []ledger.Command {
	f.now += millis
	cmds, _ := f.Due(f.now)
	return cmds
}

func TestReleasesThatAreWritten(t *testing.T) {
	type release = *ledger.EndAttempt
	for name, change := range map[string]func(*waitFixture, release){
		"unwritten":   func(_ *waitFixture, c release) { c.DelayMillis = maxUnwrittenMillis },
		"long delay":  func(_ *waitFixture, c release) { c.DelayMillis = maxUnwrittenMillis + 1 },
		"no delay":    func(_ *waitFixture, c release) { c.DelayMillis = 0 },
		"long result": func(_ *waitFixture, c release) { c.Result = make([]byte, maxUnwrittenBytes+1) },
		"budget":      func(_ *waitFixture, c release) { c.Throttled = true },
		"outage":      func(_ *waitFixture, c release) { c.Error = "503 (deferred: x is unavailable)" },
		"not stalled": func(f *waitFixture, _ release) { f.mu.slots[0].wait.group.releases-- },
		"first with a deadline": func(f *waitFixture, _ release) {
			f.mu.slots[0].wait.releases = 0
			f.mu.slots[0].brief.DeadlineMillis = 100_000
		},
		"saved step":  func(f *waitFixture, c release) { f.AdmitStep(c.ID, c.Agent, c.Epoch, f.now) },
		"reservation": func(f *waitFixture, c release) { f.PinForReservation(c.ID, c.Agent, f.now) },
	} {
		f := newWaitFixture(0)
		c := f.lease()
		change(f, c)
		if got := f.Release(c, f.now).Unwritten; got != (name == "unwritten") {
			t.Errorf("%s: Unwritten is %t, want %t", name, got, !got)
		}
	}
}

func TestDeadlineEndsAnUnwrittenDelay(t *testing.T) {
	f := newWaitFixture(5000)
	c := f.lease()
	c.Error = strings.Repeat("x", 2*maxUnwrittenBytes)
	f.Release(c, f.now)
	if x, _ := f.DeferralOf(c.ID); len(x.Error) != maxUnwrittenBytes {
		t.Errorf("the table keeps %d bytes of the error, want %d", len(x.Error), maxUnwrittenBytes)
	}
	if cmds := f.advance(4100); len(cmds) != 1 || *cmds[0].(*ledger.Timeout) != (ledger.Timeout{ID: c.ID}) || len(f.queued) > 0 {
		t.Errorf("commands %v and entries %v, want only a timeout", cmds, f.queued)
	}
}

func TestSlowTaskYieldsAndThenGoesFirst(t *testing.T) {
	f := newWaitFixture(0)
	c := f.lease()
	f.advance(offerMillis)
	f.Release(c, f.now)
	f.advance(c.DelayMillis + wheelTickMillis)
	f.advance(yieldFactor*offerMillis + wheelTickMillis)
	if len(f.queued) != 2 || f.queued[0].Band != sched.Band(ledger.PriorityLow) {
		t.Fatalf("entries %+v, want two, the first with low priority", f.queued)
	}
	if r := f.queued[1]; r.Band != sched.Band(ledger.PriorityHigh) || !r.Started {
		t.Errorf("second entry %+v, want it first among the high ones", r)
	}
}

func TestFewSlowTasksYieldFromTheirSecondRelease(t *testing.T) {
	for _, c := range []struct {
		releases   int
		tookMillis int64
		want       ledger.Priority
	}{
		{1, offerMillis, ledger.PriorityHigh},
		{2, offerMillis - 1, ledger.PriorityHigh},
		{2, offerMillis, ledger.PriorityLow},
	} {
		f := newWaitFixture(0)
		f.forgetWait(f.mu.slots[0])
		f.addReleases(f.mu.slots[0], c.releases, f.now).tookMillis = c.tookMillis
		if got := f.enqueue(0, nil); len(got) != 1 || got[0].Band != sched.Band(c.want) {
			t.Errorf("entries %+v, want %+v", got, c)
		}
	}
}

func TestWaitPinProtectsLaterLeases(t *testing.T) {
	for _, reported := range []bool{false, true} {
		f := newWaitFixture(0)
		c := f.lease()
		f.advance(2 * pinAfterMillis)
		pin := f.Release(c, f.now).Pin
		f.Pinned(pin)
		f.advance(c.DelayMillis + wheelTickMillis)
		c = f.lease()
		if cmds := f.advance(10_000); len(cmds) > 0 {
			t.Errorf("a covered lease caused %v", cmds)
		}
		var reports []Report
		if reported {
			reports = []Report{{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch}}
		}
		f.lead(2, pin, reports...)
		f.advance(f.brief.LeaseMillis - 1000)
		if len(f.queued) > 0 {
			t.Errorf("reported %t: the task was queued while its lease could be valid", reported)
		}
		if cmds := f.advance(2000); len(cmds) > 0 || len(f.queued) != 1 {
			t.Errorf("reported %t: commands %v and entries %v, want one entry and no expiry", reported, cmds, f.queued)
		}
	}
}

func TestRationCoversEveryRepeatedAttempt(t *testing.T) {
	f := newWaitFixture(0)
	f.SetHeadroom(HeadroomShort)
	f.advance(0)
	f.queued = nil
	again := ledger.Event{Brief: f.brief, From: ledger.StateSubmitted}
	again.Epoch = 1
	for i := range uint64(2 * maxRationCredits) {
		again.ID = ledger.NewTaskID(1, 2, i)
		f.Applied([]ledger.Event{again})
	}
	again.State = ledger.StateCompleted
	f.Applied([]ledger.Event{again})
	f.advance(creditMillis)
	if want := maxRationCredits + creditsPerFinish + 1; len(f.queued) != want {
		t.Errorf("%d tasks were queued, want %d", len(f.queued), want)
	}
}

// add applies an event for each of n new tasks, and returns their slots. With a from state, they have run before.
func (f *waitFixture) add(n int, b ledger.Brief, from ledger.State) (slots []uint32) {
	for range n {
		b.ID = ledger.NewTaskID(1, 2, uint64(len(f.mu.slots)))
		b.Epoch = 1
		f.Applied([]ledger.Event{{Brief: b, From: from}})
		i, _ := f.find(b.ID)
		slots = append(slots, i)
	}
	return slots
}

// leaseQueued leases all queued tasks to an agent.
func (f *waitFixture) leaseQueued(agent string) []Grant {
	var handles []sched.Handle
	for _, r := range f.queued {
		handles = append(handles, r.Handle)
	}
	f.queued = nil
	return f.LeaseTo(handles, agent, 1, f.now, nil)
}

// newLineFixture returns a table with a line of slow tasks, of which one is queued.
func newLineFixture(p ledger.Priority) *waitFixture {
	f := newWaitFixture(0)
	f.queued = nil
	f.brief.Priority = p
	for _, i := range f.add(20, f.brief, 0) {
		f.addReleases(f.mu.slots[i], stallReleases, f.now)
	}
	for _, g := range f.leaseQueued("a") {
		f.Release(&ledger.EndAttempt{Observed: ledger.ObservedRelease, DelayMillis: 1, Fail: ledger.Fail{ID: g.ID, Agent: "a", Epoch: g.Epoch}}, f.now+2000)
	}
	f.advance(3000)
	return f
}

func TestLineAlternatesWithTheTasksThatOvertakeIt(t *testing.T) {
	for _, c := range []struct {
		agent, capability string
		priority          ledger.Priority
		promoted          int
	}{
		{"new", "a:b", ledger.PriorityHigh, 10},
		{"a", "c:d", ledger.PriorityNormal, 10},
		{"new", "c:d", ledger.PriorityNormal, 0},
		{"a", "a:b", ledger.PriorityCritical, 0},
	} {
		f := newLineFixture(ledger.PriorityHigh)
		f.queued = nil
		f.add(10, ledger.Brief{State: ledger.StateReady, Capability: c.capability, Priority: c.priority}, 0)
		f.leaseQueued(c.agent)
		if len(f.queued) != c.promoted {
			t.Errorf("%d tasks were promoted, want %+v", len(f.queued), c)
		}
		for _, r := range f.queued {
			if r.Band != sched.Band(ledger.PriorityHigh) || !r.Started {
				t.Errorf("entry %+v, want it first among the high ones", r)
			}
		}
	}
}

// An agent at its limit for the line's capability keeps leasing other tasks.
func TestPromotedTasksDoNotAccumulate(t *testing.T) {
	f := newLineFixture(ledger.PriorityHigh)
	f.queued = nil
	f.add(11, ledger.Brief{State: ledger.StateReady, Capability: "c:d", Priority: ledger.PriorityHigh}, 0)
	others := f.queued
	f.queued = nil
	for _, r := range others[1:] {
		f.LeaseTo([]sched.Handle{r.Handle}, "a", 1, f.now, nil)
	}
	if len(f.queued) != 1 {
		t.Fatalf("%d tasks were promoted, want 1", len(f.queued))
	}
	f.leaseQueued("a")
	f.queued = others[:1]
	f.leaseQueued("a")
	if len(f.queued) != 1 {
		t.Errorf("%d tasks were promoted after the first was leased, want 1", len(f.queued))
	}
}

func TestGroupRemembersFewAgents(t *testing.T) {
	var g waitGroup
	for i := range maxGroupAgents + 1 {
		g.addAgent(strconv.Itoa(i))
	}
	if len(g.agents) > maxGroupAgents {
		t.Errorf("%d agents, want at most %d", len(g.agents), maxGroupAgents)
	}
}

func TestCriticalLineKeepsItsPriority(t *testing.T) {
	if q := newLineFixture(ledger.PriorityCritical).queued; len(q) != 1 || q[0].Band != sched.Band(ledger.PriorityCritical) {
		t.Errorf("entries %+v, want one critical", q)
	}
}

func TestTaskThatIsGivenBackStopsYielding(t *testing.T) {
	f := newLineFixture(ledger.PriorityHigh)
	c := f.lease()
	f.GiveBack(c.ID, c.Epoch)
	if len(f.queued) != 1 || f.queued[0].Band != sched.Band(ledger.PriorityHigh) {
		t.Errorf("entries %+v, want one high", f.queued)
	}
}

func TestStaleReportDoesNotCancelADelay(t *testing.T) {
	f := newWaitFixture(0)
	c := f.lease()
	c.DelayMillis = maxUnwrittenMillis
	pin := f.Release(c, f.now).Pin
	f.lead(2, pin, Report{ID: c.ID, Agent: c.Agent, Epoch: pin.Epoch + 1})
	for want := range 2 {
		f.advance(maxUnwrittenMillis/2 + 1000)
		if len(f.queued) != want {
			t.Errorf("%d entries at %d ms, want %d", len(f.queued), f.now, want)
		}
	}
}

func TestTrialsWithoutHeadroomBackOffAndGoByPriority(t *testing.T) {
	f := newWaitFixture(0)
	f.SetHeadroom(HeadroomNone)
	f.queued = nil
	f.add(100, f.brief, ledger.StateSubmitted)
	f.brief.Priority = ledger.PriorityCritical
	f.add(100, f.brief, ledger.StateSubmitted)
	for range 12 * maxCreditMillis / creditMillis {
		f.advance(creditMillis)
	}
	var bands string
	for _, r := range f.queued {
		bands += strconv.Itoa(int(r.Band))
	}
	if want := "3333333333323333"; bands != want { // six in the first 63 minutes, then one an hour
		t.Errorf("the trials of 12 hours had the priorities %s, want %s", bands, want)
	}
}

func TestBackoffNeedsASmallDiskAndALargeGroup(t *testing.T) {
	for name, end := range map[string]func(*waitFixture){
		"ample disk":      func(f *waitFixture) { f.SetHeadroom(HeadroomAmple) },
		"longest backoff": func(f *waitFixture) { f.now += maxBackoffMillis },
		"small group":     func(f *waitFixture) { f.forgetWait(f.mu.slots[0]) },
	} {
		f := newWaitFixture(0)
		f.SetHeadroom(HeadroomSmall)
		b := f.brief
		b.State = ledger.StateSubmitted
		b.Logged = true
		b.NotBeforeMillis = f.now + 500
		for _, i := range f.add(backoffTasks-1, b, 0) {
			f.addReleases(f.mu.slots[i], 1, f.now-2*maxBackoffMillis)
			f.countRelease(f.mu.slots[i], f.now)
		}
		if due := len(f.advance(1000)) + len(f.advance(1000)); due != 1 {
			t.Errorf("%s: %d tasks were due before, want one trial", name, due)
		}
		end(f)
		if due := len(f.advance(500)) + len(f.advance(500)); due < backoffTasks-2 {
			t.Errorf("%s: %d tasks were due, want all others", name, due)
		}
	}
}
