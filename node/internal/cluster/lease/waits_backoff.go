package lease

// If a task's leases are in the log, as with exactly_once, every attempt costs writes. On a small or short disk, such a
// task of a large group is therefore postponed after a release for as long as it has waited so far. The group still tries
// one task every trialMillis, and more for each that finishes. Tasks with deadlines are not postponed.

const (
	backoffTasks     = 256 // in a group
	maxBackoffMillis = 3600_000
	trialMillis      = 50_000
)

func (d *Table) backsOff(g *waitGroup) bool {
	return len(g.tasks) >= backoffTasks && d.mu.ration.headroom != HeadroomAmple
}

// postpone reports whether a task whose written delay has ended must wait longer, and sets its timer.
func (d *Table) postpone(i uint32, nowMillis int64) bool {
	s := d.slot(i)
	if s.wait == nil || !s.brief.Logged || s.brief.DeadlineMillis > 0 {
		return false
	}
	g := s.wait.group
	if !d.backsOff(g) || s.wait.backoff <= nowMillis {
		return false
	}
	if _, ok := d.mu.waits.backedOff[g]; !ok {
		d.mu.waits.backedOff[g] = struct{}{}
		g.nextTrial = nowMillis
	}
	g.postponed = d.appendHandle(g.postponed, d.handle(i, s.gen), len(g.tasks))
	s.nextTry = s.wait.backoff
	return true
}

// endBackoff makes the task that was postponed first due.
func (d *Table) endBackoff(g *waitGroup) {
	for len(g.postponed) > 0 {
		i, ok := d.slotOf(g.postponed[0])
		g.postponed = g.postponed[1:]
		if ok {
			d.slot(i).wait.backoff = 0
			d.slot(i).nextTry = 0
			d.rearm(i)
			return
		}
	}
}

// startTrials ends one backoff in each group whose trial is due, and all in a group that no longer backs off.
func (d *Table) startTrials(nowMillis int64) {
	for g := range d.mu.waits.backedOff {
		for !d.backsOff(g) && len(g.postponed) > 0 {
			d.endBackoff(g)
		}
		switch {
		case g.nextTrial > nowMillis:
		case len(g.postponed) == 0:
			delete(d.mu.waits.backedOff, g)
		default:
			g.nextTrial = nowMillis + trialMillis
			d.endBackoff(g)
		}
	}
}
