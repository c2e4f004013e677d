package trust

import (
	"cmp"
	"maps"

	"github.com/quorate/quorate/ledger/control"
)

// runMemoryMillis is how long a version without agents keeps its run of failures.
const runMemoryMillis = 3_600_000

// standing is what the agents of one holder and version share. The holder is a deployment or a single agent ID.
type standing struct {
	holder    *record // has the evidence of all its versions
	version   string
	members   map[*record]bool
	certified []control.TestResult // of its valid certificate
	run       *run                 // nil after a success

	tested   []control.TestResult // like certified, but also after a revocation
	testedAt int64                // when that certificate was issued, in ledger time

	view    *Record  // cached
	changes uint64   // of the holder when the view was computed
	barred  []string // cached result of mistaken
	judged  uint64   // like changes, for barred
}

// is compares by holder and version, because results that precede a registration refer to a placeholder.
func (s *standing) is(other *standing) bool {
	return s.holder == other.holder && s.version == other.version
}

func (s *standing) record(now int64) *Record {
	if len(s.holder.Evidence) == 0 {
		return nil
	}
	if s.view == nil || now >= s.view.until || s.changes != s.holder.changes {
		s.view, s.changes = newRecord(s.holder.Evidence, s.version, now), s.holder.changes
	}
	return s.view
}

// join makes an agent a member of the standing that m names. Call with the lock held.
func (t *Tallies) join(r *record, m control.Membership) {
	holder := r
	if m.Deployment != "" {
		holder = cmp.Or(t.recordOf(m.Deployment), r)
	}
	s := holder.standings[m.Version]
	if s == nil {
		s = &standing{holder: holder, version: m.Version, members: map[*record]bool{}}
		holder.standings[m.Version] = s
	}
	if old := r.standing; old != nil && old != s {
		delete(old.members, r)
		r.run, r.trial, r.last = nil, nil, 0
		if old.version == "" { // its pending results arrived before the registration
			old.holder, old.version = holder, m.Version
		}
	}
	s.members[r] = true
	r.standing, r.token = s, m.RegisteredBy
}

// register reads a registered agent's membership and certificate. A returning agent gets its stored tally back.
func (t *Tallies) register(c *control.Control, a *control.Agent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.recordOf(a.ID)
	if r == nil {
		return
	}
	t.mu.format = c.Format()
	if r.standing.version != a.Version {
		r.joined = a.RegisteredMillis
	}
	late := r.standing.version == "" && r.pending != control.Counts{}
	t.join(r, a.Membership)
	if late {
		t.discountOwn(r)
	}
	r.standing.holder.changes++
	r.capabilities, r.standing.certified = a.Capabilities, nil
	x, ok := c.Certificate(a.ID)
	if ok && (x.Tested == nil || x.Tested.Version == a.Version) {
		r.standing.tested, r.standing.testedAt = x.Results(), x.Millis
	}
	if ok && x.Worthless(c.Cluster().ID, c.NowMillis()) == "" {
		r.standing.certified = x.Results()
	}
	if t.mu.replicated && !r.modified {
		r.reset(c.StoredTally(a.ID))
	}
}

// Registered must be called after an agent has registered, or its manifest or certificate has changed.
func (s *Service) Registered(agent string) {
	s.Refresh(agent)
	s.r.Control.View(func(c *control.Control) {
		if a, ok := c.Agent(agent); ok {
			s.register(c, &a)
		}
	})
}

// prune deletes a record's unused standings, and reports whether the node can do without the record.
func (r *record) prune(now int64) bool {
	maps.DeleteFunc(r.standings, func(_ string, s *standing) bool {
		return len(s.members) == 0 && (s.run == nil || now-s.run.at > runMemoryMillis)
	})
	switch {
	case r.pending != control.Counts{}:
		return false
	case control.IsDeployment(r.Agent):
		return len(r.standings) == 1 // only the one that every record starts with
	case r.stored == nil:
		return r.standing.version == "" // the name of an action's performer
	}
	return r.stored.LeftMillis != 0 // the control shard remembers it
}
