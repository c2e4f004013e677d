package lease

import (
	"bytes"
	"strings"
	"sync/atomic"
	"unique"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

const (
	stallReleases      = 64
	maxUnwrittenMillis = 300_000 // a release with a longer delay is written, because a failover would restart the delay
	maxUnwrittenBytes  = 512     // a longer error is truncated from the front, and a longer result is written
)

// waits is a table's state for released tasks.
type waits struct {
	groups    map[groupKey]*waitGroup
	backedOff map[*waitGroup]struct{} // the groups with postponed tasks
	lined     map[*waitGroup]struct{} // the groups with tasks that yield or wait in line
	pins      []*task.Pin             // wait pins to propose by pinsDue
	pinsDue   int64
	hasPins   atomic.Bool // read without the lock
}

type groupKey struct {
	taskClass
	priority task.Priority
}

func (s *slot) groupKey() groupKey {
	return groupKey{taskClass{s.brief.Fleet, s.brief.Capability}, s.brief.Priority}
}

// waitGroup holds the released tasks of one fleet, capability and priority.
type waitGroup struct {
	key           groupKey
	tasks         map[ledger.TaskID]struct{}
	releases      int
	line          []sched.Handle      // tasks whose delays have ended, oldest first; may be stale
	yielding      []sched.Handle      // tasks offered with turnLast, oldest first; may be stale
	promoted      []sched.Handle      // tasks offered with turnFirst, oldest first; may be stale
	agents        map[string]struct{} // have released its tasks; at most maxGroupAgents
	offeredMillis int64               // sum of tookMillis of the offered tasks
	postponed     []sched.Handle      // see waits_backoff.go; may be stale
	nextTrial     int64
}

// wait describes a task's run of releases. Its times are local.
type wait struct {
	group    *waitGroup
	releases int
	since    int64 // time of the first release

	// The last release.
	Deferral
	unwritten  bool
	tookMillis int64 // duration of its attempt

	pin       *task.Pin // nil: the log has no open wait pin
	pinned    bool      // pin has committed
	turn      turn
	offerEnds int64 // 0: the task is not offered
	backoff   int64 // time until which the task may be postponed; 0: it may not
}

// Deferral is a release that is not in the log.
type Deferral struct {
	Agent       string
	Epoch       uint64
	Error       string
	Result      []byte
	UntilMillis int64
}

// Released is the result of [Table.Release].
type Released struct {
	Unwritten bool      // the lease has ended, and the command must not be proposed
	Replayed  bool      // it had ended before
	Pin       *task.Pin // if not nil, it must commit before the release is acknowledged
}

// Release counts a release, and applies it if it need not be written. It requires ledger format 5.
func (d *Table) Release(c *task.EndAttempt, nowMillis int64) Released {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(c.ID)
	if !ok || c.Observed != task.ObservedRelease {
		return Released{}
	}
	s := d.slot(i)
	if s.releasedAt(c.Epoch) && s.wait.Agent == c.Agent {
		return Released{Unwritten: true, Replayed: true, Pin: s.wait.uncommittedPin()}
	}
	if _, v := d.claim(c.ID, c.Agent, c.Epoch); v != ClaimValid || s.ending {
		return Released{}
	}
	if c.DelayMillis <= 0 || deferredByNode(c) {
		d.forgetWait(s)
		return Released{}
	}
	w := d.countRelease(s, nowMillis)
	ownLease := c.Epoch>>EpochTermShift == d.mu.term // an earlier leader may have seen its holder write
	w.unwritten = ownLease && s.stalled() && s.changedNothing() && fitsInMemory(c)
	if !w.unwritten {
		return Released{}
	}
	reason := strings.ToValidUTF8(c.Error[max(len(c.Error)-maxUnwrittenBytes, 0):], "")
	w.Deferral = Deferral{Agent: s.lease.Agent, Epoch: c.Epoch, Error: unique.Make(reason).Value(), Result: bytes.Clone(c.Result),
		UntilMillis: nowMillis + c.DelayMillis}
	pin := d.pinWait(s, c.DelayMillis, nowMillis)
	if s.affinity != nil && s.lease.began != 0 { // the agent has served the task's key
		s.affinity.undo = nil
	}
	d.deferWait(s)
	d.endLease(i)
	d.packLater(i)
	return Released{Unwritten: true, Pin: pin}
}

// deferredByNode reports whether a budget or a provider's outage caused a release. Nodes read its cause from the log.
func deferredByNode(c *task.EndAttempt) bool {
	_, quotesLimit := QuotedLimit(c.Error)
	forBudget := c.Cause == cause.BudgetSpent || quotesLimit
	return c.Throttled || forBudget || cause.Outage.Matches(c.Cause.String(), c.Error)
}

func fitsInMemory(c *task.EndAttempt) bool {
	return c.DelayMillis <= maxUnwrittenMillis && len(c.Result) <= maxUnwrittenBytes
}

// changedNothing reports whether the ledger has nothing to do at the end of the current attempt.
func (s *slot) changedNothing() bool {
	inLog := s.brief.Logged || s.lease.wrote || s.lease.stealInfo != nil
	// The first release may rewind steps, and leaves the error that a timeout shows.
	neededOnce := s.wait.releases == 1 && (s.brief.HasSteps || s.brief.DeadlineMillis > 0)
	unreadable := s.tried != nil && len(s.tried.unreadable.Agents) > 0
	return !inLog && !neededOnce && !unreadable
}

func (s *slot) stalled() bool { return s.wait != nil && s.wait.group.releases >= stallReleases }

// releasedAt reports whether the task's last release was unwritten and had the given epoch.
func (s *slot) releasedAt(epoch uint64) bool {
	return s.wait != nil && s.wait.unwritten && s.wait.Epoch == epoch
}

// delayed reports whether the delay of an unwritten release is running.
func (s *slot) delayed(nowMillis int64) bool {
	return s.deferred && s.releasedLast() && s.wait.UntilMillis > nowMillis
}

func (s *slot) releasedLast() bool { return s.wait != nil && s.wait.unwritten && s.waits() }

// deferWait keeps a task out of the queue until its delay ends or its deadline passes.
func (d *Table) deferWait(s *slot) {
	s.deferred = true
	s.nextTry = s.wait.UntilMillis
	if s.brief.DeadlineMillis > 0 {
		s.nextTry = min(s.nextTry, s.brief.DeadlineMillis-d.Offset())
	}
}

// expireUnproven ends a lease that may have had no holder, without using an attempt. The task waits for the rest of its delay.
func (d *Table) expireUnproven(i uint32, nowMillis int64, out []Ready) []Ready {
	d.endLease(i)
	if s := d.slot(i); s.releasedLast() && s.wait.UntilMillis > nowMillis {
		d.deferWait(s)
		return out
	}
	return d.enqueue(i, out)
}

func (d *Table) countRelease(s *slot, nowMillis int64) *wait {
	w := d.addReleases(s, 1, nowMillis)
	w.endOffer()
	w.turn = turnOrdinary
	w.group.addAgent(s.lease.Agent)
	w.tookMillis = max(nowMillis-max(s.lease.Assigned, s.lease.Started), 0)
	w.backoff = nowMillis + min(nowMillis-w.since, maxBackoffMillis)
	return w
}

// addReleases adds to a task's wait, which it creates if necessary.
func (d *Table) addReleases(s *slot, count int, nowMillis int64) *wait {
	if s.wait == nil {
		key := s.groupKey()
		g := d.mu.waits.groups[key]
		if g == nil {
			g = &waitGroup{key: key, tasks: map[ledger.TaskID]struct{}{}}
			d.mu.waits.groups[key] = g
		}
		g.tasks[s.brief.ID] = struct{}{}
		s.wait = &wait{group: g, since: nowMillis}
	}
	s.wait.releases += count
	s.wait.group.releases += count
	return s.wait
}

// forgetWait ends a task's run of releases.
func (d *Table) forgetWait(s *slot) {
	w := s.wait
	if w == nil {
		return
	}
	w.endOffer()
	s.wait = nil
	g := w.group
	g.releases -= w.releases
	delete(g.tasks, s.brief.ID)
	if len(g.tasks) == 0 {
		delete(d.mu.waits.groups, g.key)
		delete(d.mu.waits.lined, g)
	}
}

// followersPerFinish is the number of a group's tasks that are tried at once when one of them stops waiting. If their
// common cause has ended, the number of running tasks thus grows exponentially.
const followersPerFinish = 4

// waitApplied updates a task's wait before an event changes its slot. It appends the tasks to queue to out.
func (d *Table) waitApplied(e *task.Event, out []Ready) []Ready {
	i, ok := d.find(e.ID)
	if !ok || d.slot(i).wait == nil {
		return out
	}
	s := d.slot(i)
	w := s.wait
	s.gen++ // removes the task from the line
	w.endOffer()
	w.dropPin()
	w.unwritten = false
	if e.State.Terminal() || e.Suspended || e.Attempts != s.brief.Attempts {
		d.forgetWait(s)
	}
	if e.State == ledger.StateCompleted || e.Suspended {
		for range followersPerFinish {
			d.endBackoff(w.group)
			out = d.promoteNext(w.group, out)
		}
	}
	return d.advanceLine(w.group, out)
}

// DeferralOf returns a task's last release, if it is not in the log and the task has not been leased since. Its
// UntilMillis is in ledger time, or 0 if the delay has ended.
func (d *Table) DeferralOf(id ledger.TaskID) (Deferral, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.indexOf(&id)
	if !ok || len(d.mu.waits.groups) == 0 {
		return Deferral{}, false
	}
	s := d.view(i, new(slot))
	if !s.releasedLast() {
		return Deferral{}, false
	}
	x := s.wait.Deferral
	x.UntilMillis += d.Offset()
	if !s.delayed(d.Now()) {
		x.UntilMillis = 0
	}
	return x, true
}

// Wrote records that the holder of a lease adds state to the log, so that the end of its attempt is written too.
func (d *Table) Wrote(id ledger.TaskID, agent string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.slot(i).lease.Agent == agent {
		d.wrote(i)
	}
}

func (d *Table) wrote(i uint32) {
	s := d.slot(i)
	s.lease.wrote = true
	if s.covered() || s.lease.unproven || s.lease.doubted {
		s.lease.doubted = false
		s.lease.unproven = false
		s.lease.pinAt = s.lease.Assigned + pinAfterMillis
		d.rearm(i)
	}
}
