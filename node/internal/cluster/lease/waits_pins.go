package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

const (
	openWait = -1
	// lazyPinMillis is how long a wait pin may wait for another write, and the longest delay of such a pin. A new task
	// thus costs no second fsync. One pin per shard waits, so a failover ends at most one delay early.
	lazyPinMillis = 60_000
)

// pinWait makes sure that a wait pin covers the release of the current lease. It returns the pin to commit now, or nil.
func (d *Table) pinWait(s *slot, delayMillis, nowMillis int64) *task.Pin {
	w, x := s.wait, &d.mu.waits
	hold := delayMillis
	if s.lease.pinSent && s.brief.LeaseMillis <= maxUnwrittenMillis {
		hold = max(hold, s.brief.LeaseMillis)
	}
	if w.pin != nil && w.pin.HoldMillis >= hold {
		if len(x.pins) > 0 && x.pins[0] == w.pin {
			return nil
		}
		return w.uncommittedPin()
	}
	s.epoch++
	w.pin = &task.Pin{ID: s.brief.ID, Agent: w.Agent, Epoch: s.epoch, HoldMillis: hold, AssignedMillis: openWait, StartedMillis: w.tookMillis}
	w.pinned = false
	isNew := w.releases == 1 && !s.lease.pinSent
	if !isNew || hold > lazyPinMillis || len(x.pins) > 0 {
		return w.pin
	}
	x.proposeBy(w.pin, nowMillis+lazyPinMillis)
	return nil
}

func (w *wait) uncommittedPin() *task.Pin {
	if w.pinned {
		return nil
	}
	return w.pin
}

func (w *wait) dropPin() {
	w.pin = nil
	w.pinned = false
}

// covered reports whether a wait pin protects the task's leases.
func (s *slot) covered() bool {
	return s.wait != nil && s.wait.pinned && s.wait.pin.HoldMillis >= s.brief.LeaseMillis
}

func (x *waits) proposeBy(p *task.Pin, millis int64) {
	x.pins = append(x.pins, p)
	x.pinsDue = millis
	x.hasPins.Store(true)
}

func (x *waits) takePins() []*task.Pin {
	pins := x.pins
	x.pins = nil
	x.hasPins.Store(false)
	return pins
}

// duePins appends the pins that can wait no longer to cmds.
func (x *waits) duePins(cmds []ledger.Command, nowMillis int64) []ledger.Command {
	if x.pinsDue <= nowMillis {
		for _, p := range x.takePins() {
			cmds = append(cmds, p)
		}
	}
	return cmds
}

// LazyPin returns a wait pin to propose together with other commands, or nil. Pass it to [Table.Pinned] once it has
// committed.
func (d *Table) LazyPin() *task.Pin {
	if !d.mu.waits.hasPins.Load() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.mu.waits.pins) != 1 {
		return nil
	}
	return d.mu.waits.takePins()[0]
}

// restoreWait restarts the delay of a wait pin from an earlier term.
func (d *Table) restoreWait(p task.Pin, nowMillis int64) {
	i, ok := d.find(p.ID)
	if !ok || !d.slot(i).waits() || p.Epoch <= d.slot(i).brief.Epoch {
		return
	}
	until := nowMillis + p.HoldMillis
	if p.AssignedMillis == openWait {
		p.AssignedMillis = -(until + d.Offset())
		d.mu.waits.proposeBy(&p, nowMillis)
	}
	s := d.slot(i)
	s.epoch = max(s.epoch, p.Epoch)
	w := d.addReleases(s, stallReleases, nowMillis)
	w.Deferral = Deferral{Agent: p.Agent, Epoch: p.Epoch - 1, UntilMillis: max(min(until, -p.AssignedMillis-d.Offset()), nowMillis)}
	w.unwritten = true
	w.tookMillis = p.StartedMillis
	d.deferWait(s)
	d.rearm(i)
	d.packLater(i)
}
