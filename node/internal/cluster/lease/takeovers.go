package lease

import (
	"context"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// Takeovers keeps the order of tasks while the tables of one node load large backlogs. The scheduler orders only the
// entries that it has, so a task that is submitted, retried or due meanwhile would start before the whole backlog.
// Takeovers postpones such entries on their way to the scheduler. The zero value is ready to use. Invariants:
//
//   - An entry is postponed while a loading backlog has a ready task of the same fleet and action, and of the
//     same or a higher level. Until a backlog has been surveyed, it may have any task.
//   - That applies to the entries of all tables whose takeovers overlap, as after a restart. A shard that was already
//     serving never waits for another.
//   - A running task may still be ready in the ledger, so almost every failover finds ready tasks. Up to stepSlots of
//     them therefore do not make new tasks wait for the nodes' reports; see [Table.Load].
//   - Postponed entries of one queue keep their order. Like any entry, they may become stale.
//   - Entries are queued without mu, because the scheduler calls the tables.
type Takeovers struct {
	mu        sync.Mutex
	running   map[shardTerm]backlogLevels
	tables    []*Table         // those with Table.ordered set
	postponed []postponedBatch // oldest first
	releasing bool             // a goroutine is queueing postponed entries, and newer ones must follow them
	changed   chan struct{}    // closed when a takeover advances or ends; nil if nothing waits
}

type shardTerm struct {
	shard uint32
	term  uint64
}

// queueLevel orders queues as [sched.Position] does: by band, and then started work first.
type queueLevel uint8

func levelOf(p sched.Position) queueLevel {
	if p.Started {
		return 2*queueLevel(p.Band) + 1
	}
	return 2 * queueLevel(p.Band)
}

// fleetAction groups the tasks that compete for agents. It omits the target, which agents often match with a wildcard.
type fleetAction struct{ fleet, action string }

func actionOf(fleet, capability string) fleetAction {
	action, _, _ := strings.Cut(capability, ":")
	return fleetAction{fleet, action}
}

// backlogLevels holds the highest level among a backlog's ready tasks of each action. It is nil before the survey.
type backlogLevels map[fleetAction]queueLevel

type postponedBatch struct {
	table   *Table
	entries []Ready
}

// surveyable is a [Backlog] that can be read without loading it.
type surveyable interface {
	All() iter.Seq[task.PackedBrief]
}

var _ surveyable = (*task.Backlog)(nil)

// surveyBacklog is much faster than a load, because it decodes few tasks. nowMillis is in ledger time.
func surveyBacklog(backlog surveyable, nowMillis int64) (levels backlogLevels, ready int) {
	levels = backlogLevels{}
	var last *task.Brief
	var lastTimes [16]byte
	var s slot
	for p := range backlog.All() {
		shared, times := p.Parts()
		if shared.State != ledger.StateReady || shared.Self {
			continue
		}
		ready++
		if shared == last && times == lastTimes {
			continue
		}
		s.brief = p.Unpack()
		s.raised = raises(&s.brief, nowMillis)
		action := actionOf(shared.Fleet, shared.Capability)
		levels[action] = max(levels[action], levelOf(s.position()))
		if s.brief.DeadlineMillis == 0 { // otherwise the level also depends on the ID's time
			last = shared
			lastTimes = times
		}
	}
	return levels, ready
}

// start registers a takeover.
func (t *Takeovers) start(d *Table, term uint64, levels backlogLevels) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running == nil {
		t.running = map[shardTerm]backlogLevels{}
	}
	for key := range t.running {
		if key.shard == d.shard {
			delete(t.running, key)
		}
	}
	t.running[shardTerm{d.shard, term}] = levels
	if !d.ordered.Swap(true) {
		t.tables = append(t.tables, d)
	}
}

// surveyed releases the entries that a backlog turns out not to precede.
func (t *Takeovers) surveyed(key shardTerm, levels backlogLevels) {
	t.release(func() {
		if _, ok := t.running[key]; ok {
			t.running[key] = levels
		}
	})
}

// queuedAbove releases the entries that wait only for a backlog's tasks above a level, all of which are queued.
func (t *Takeovers) queuedAbove(key shardTerm, level queueLevel) {
	t.release(func() {
		for action, highest := range t.running[key] {
			t.running[key][action] = min(highest, level)
		}
	})
}

// End releases the entries that wait for a shard's backlog. [Table.Open] and [Table.Follow] call it, and so must a
// caller that abandons a takeover. Further calls have no effect.
func (t *Takeovers) End(shard uint32, term uint64) {
	t.release(func() { delete(t.running, shardTerm{shard, term}) })
}

// Wait returns when no task has to wait for a backlog, or with the context's error.
func (t *Takeovers) Wait(ctx context.Context) error {
	for {
		t.mu.Lock()
		if !t.loading() {
			t.mu.Unlock()
			return nil
		}
		if t.changed == nil {
			t.changed = make(chan struct{})
		}
		changed := t.changed
		t.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// loading reports whether any task may still have to wait for a backlog. Call with mu held.
func (t *Takeovers) loading() bool {
	for _, levels := range t.running {
		if levels == nil || len(levels) > 0 {
			return true
		}
	}
	return false
}

// blocks reports whether an entry would overtake a backlog. Call with mu held.
func (t *Takeovers) blocks(r *Ready) bool {
	for _, levels := range t.running {
		if level, ok := levels[actionOf(r.Fleet, r.taskCapability)]; levels == nil || ok && levelOf(r.Position()) <= level {
			return true
		}
	}
	return false
}

// admit returns the entries that may be queued now, and postpones the others.
func (t *Takeovers) admit(d *Table, list []Ready) (admitted []Ready) {
	t.mu.Lock()
	defer t.mu.Unlock()
	waits := func(r Ready) bool { return !r.inherited && (t.releasing || t.blocks(&r)) }
	if !slices.ContainsFunc(list, waits) {
		return list
	}
	batch := postponedBatch{table: d}
	for _, r := range list {
		if waits(r) {
			r.Requeued = false // it belongs behind the backlog
			r.First = false
			batch.entries = append(batch.entries, r)
		} else {
			admitted = append(admitted, r)
		}
	}
	t.postponed = append(t.postponed, batch)
	return admitted
}

// release applies a change to the running takeovers, with mu held, and queues the entries that no longer wait.
func (t *Takeovers) release(change func()) {
	t.mu.Lock()
	change()
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
	delegated := t.releasing // that goroutine will see the change
	t.releasing = true
	t.mu.Unlock()
	if delegated {
		return
	}
	for batches := t.takeReleased(); len(batches) > 0; batches = t.takeReleased() {
		for _, b := range batches {
			b.table.schedule(b.entries)
		}
	}
}

// takeReleased removes the entries that no longer wait. If there are none, it ends the release.
func (t *Takeovers) takeReleased() (released []postponedBatch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var kept []postponedBatch
	for _, b := range t.postponed {
		var blocked, free []Ready
		for _, r := range b.entries {
			if t.blocks(&r) {
				blocked = append(blocked, r)
			} else {
				free = append(free, r)
			}
		}
		if len(blocked) > 0 {
			kept = append(kept, postponedBatch{b.table, blocked})
		}
		if len(free) > 0 {
			released = append(released, postponedBatch{b.table, free})
		}
	}
	t.postponed = kept
	t.releasing = len(released) > 0
	if !t.releasing && len(t.running) == 0 {
		for _, d := range t.tables {
			d.ordered.Store(false)
		}
		t.tables = nil
	}
	return released
}

// push passes entries to the scheduler. It does not retain the slice. Call without the lock.
func (d *Table) push(list []Ready) {
	if d.ordered.Load() {
		list = d.Takeovers.admit(d, list)
	}
	d.schedule(list)
}
