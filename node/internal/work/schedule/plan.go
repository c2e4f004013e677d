package schedule

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/schedule/cron"
)

// Durations, in seconds.
const (
	// lateLimit is the delay after which missed: none drops a time. It is longer than a leader election.
	lateLimit = 30
	day       = 24 * 60 * 60
)

// situation is the input of a plan. Its times are Unix seconds.
type situation struct {
	now        int64
	uptime     int64 // of this process
	cluster    string
	lostUntil  int64 // a lost history may have fired the times up to this one
	unfinished func(ledger.TaskID) bool
}

// plan is the next change of a schedule's progress.
type plan struct {
	progress
	now     int64
	sent    int64   // when the task was proposed, which an outage may have delayed
	changed bool    // the progress must be written, even without a task
	news    []entry // the outcomes that this plan adds
	fire    int64   // the time to submit a task for, or 0; see fired and rejected
	blocked bool    // a due time waits for the previous task
}

// plan decides what happens to the times that are due. It fires at most one of them.
func (s *schedule) plan(old progress, at situation) *plan {
	p := &plan{progress: old, now: at.now}
	p.adopt(s, at.cluster)
	if at.lostUntil > *p.position(at.now) && at.lostUntil <= at.now && !s.Paused {
		p.skip(s.times, at.lostUntil, api.SkipRestored)
	}
	position := *p.position(at.now)
	first := s.times.Next(position)
	if s.Paused || first > at.now {
		return p
	}
	due := first
	switch {
	case s.Missed != api.MissedAll:
		due = s.times.Last(position, at.now, 1)
	case max(at.now-p.Trimmed, p.Trimmed-at.now) > clockSlack: // counting a backlog for each of its times would be quadratic
		due, p.Trimmed = s.times.Last(position, at.now, api.MaxScheduleCatchUp), at.now
	}
	if s.Missed == api.MissedNone && at.now-due > min(lateLimit, at.uptime) {
		p.miss(s, due)
		return p
	}
	if due > first {
		p.miss(s, due-1)
	}
	switch {
	case s.Overlap == api.OverlapAllow || p.TaskID == "" || !at.unfinished(p.Task):
		p.fire = due
	case s.Missed == api.MissedAll && p.Submitted >= due: // the previous task was late itself; catch up one at a time
		p.blocked = true
	default:
		p.record(entry{At: due, Count: 1, Outcome: api.FiringSkipped, Reason: api.SkipOverlap, TaskID: p.TaskID})
	}
	return p
}

// adopt accounts for the changes of the definition and of the cluster. A time in the definition is capped at the
// present, because it may come from a clock that has been corrected since.
func (p *plan) adopt(s *schedule, cluster string) {
	if p.Generation != s.Generation {
		start, before := min(s.Created, p.now), p.Through
		p.progress, p.changed = progress{Generation: s.Generation, Cluster: s.Cluster, Through: start, HoleTo: start}, true
		if before > start && before < p.now+day { // a deleted schedule of this name has fired those times
			p.Through, p.HoleTo = before, 0
		}
	}
	if position := p.position(p.now); *position == 0 {
		*position, p.changed = p.now, true
	}
	if p.Since != s.Since {
		if s.Replaced != nil {
			if times, _, e := s.Replaced.parse(); e == nil {
				p.skip(times, min(s.Since, p.now), api.SkipChanged)
			}
		}
		position := p.position(p.now)
		*position, p.Since, p.changed = max(*position, min(s.Since, p.now)), s.Since, true
	}
	if p.Resumed != s.Resumed {
		p.skip(s.times, min(s.Resumed, p.now), api.SkipPaused)
		p.Resumed, p.changed = s.Resumed, true
	}
	if p.Cluster != cluster {
		reason := api.SkipRestored
		if s.Paused { // these times need no review
			reason = api.SkipPaused
		}
		p.skip(s.times, p.now, reason)
		p.Cluster, p.changed = cluster, true
	}
}

// skip records all times up to through as skipped.
func (p *plan) skip(times *cron.Times, through int64, reason string) {
	after := *p.position(p.now)
	if n := times.Count(after, through, api.MaxScheduleCatchUp+1); n > 0 {
		p.record(entry{At: times.Last(after, through, 1), First: times.Next(after), Count: int64(min(n, api.MaxScheduleCatchUp)),
			AtLeast: n > api.MaxScheduleCatchUp, Outcome: api.FiringSkipped, Reason: reason})
	}
}

// miss records all times up to through as missed, and keeps them as the hole unless the present hole matters more.
func (p *plan) miss(s *schedule, through int64) {
	from, inHole := p.Through, p.inHole(p.now)
	p.skip(s.times, through, api.SkipMissed)
	length, old := through-from, p.HoleTo-p.HoleFrom
	if !inHole && length > clockSlack && (p.HoleFrom == 0 || length >= min(old, day) || p.now > p.HoleTo+old) {
		p.HoleFrom, p.HoleTo = from, through+1
	}
}

func (p *plan) record(e entry) {
	*p.position(p.now) = e.At
	p.add(e, p.now)
	p.news, p.changed = append(p.news[:len(p.news):len(p.news)], e), true
}

// fired returns the plan in which the due time has created a task.
func (p plan) fired(task ledger.TaskID) *plan {
	p.Task, p.TaskID, p.Submitted, p.Rejection = task, task.String(), max(p.now, p.sent), ""
	p.record(entry{At: p.fire, Count: 1, Outcome: api.FiringFired, TaskID: p.TaskID})
	return &p
}

// rejected returns the plan in which the due time's task was rejected.
func (p plan) rejected(e *api.Error) *plan {
	detail := shorten(e.Detail)
	p.Rejection = e.Code + ": " + detail
	p.record(entry{At: p.fire, Count: 1, Outcome: api.FiringRejected, Reason: e.Code, Detail: detail})
	return &p
}

// next returns the first time after t that has no outcome yet, as seen from now.
func (s *schedule) next(p *progress, now, t int64) int64 {
	if p.inHole(now) {
		from := p.HoleFrom
		if from == 0 {
			from = now
		}
		if next := s.times.Next(max(t, from)); p.inHole(next) {
			return next
		}
	}
	return s.times.Next(max(t, p.Through))
}
