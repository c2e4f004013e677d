package tasks

import (
	"slices"
	"sort"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// A large session that is kept would be read again in every round, and would delay the eviction of the tasks behind it.
// A shard's leader therefore remembers the pages in which sessions kept every expired task, and skips such a page
// while they still keep it. Skipping only delays an eviction, by at most keptPageLifetime.

// Limits of a keptPage.
const (
	keptPageLifetime = 10 * time.Minute
	keptPageSessions = 16
)

// keptPage describes a range of task IDs that had nothing to evict.
type keptPage struct {
	after, last ledger.TaskID
	scanned     int64 // ledger time
	nextExpiry  int64 // ledger time at which a task's own retention or its extension ends, or 0
	sessions    []keptSession
	unskippable bool
}

// keptSession is a relation without its point in time. A period of 0 stands for onlyUnfinished.
type keptSession struct {
	fleet, name     string
	periodMillis    int64
	extensionMillis int64 // of the fleet, when the page was read
}

func (p *keptPage) addSession(h task.Relation, now, extensionMillis int64) {
	x := keptSession{fleet: h.Fleet, name: h.Session, extensionMillis: extensionMillis}
	if h.SinceMillis != onlyUnfinished {
		x.periodMillis = now - h.SinceMillis
	}
	switch {
	case slices.Contains(p.sessions, x):
	case len(p.sessions) == keptPageSessions:
		p.unskippable = true
	default:
		p.sessions = append(p.sessions, x)
	}
}

// keptPages is sorted by after.
type keptPages []keptPage

// unexpired removes the pages that must be read again. A task that finished after the scan stays for at least shortest.
func (list keptPages) unexpired(now, shortest int64) keptPages {
	lifetime := min(shortest, keptPageLifetime.Milliseconds())
	return slices.DeleteFunc(list, func(p keptPage) bool {
		return now >= p.scanned+lifetime || p.nextExpiry != 0 && now >= p.nextExpiry
	})
}

// following returns the position of the first page that begins after an ID.
func (list keptPages) following(id ledger.TaskID) int {
	return sort.Search(len(list), func(i int) bool { return list[i].after.Compare(id) > 0 })
}

// remember adds a page that was just read, if it can be skipped.
func (s *evictions) remember(p keptPage) {
	if !p.unskippable && len(p.sessions) > 0 && len(s.unreadable) == 0 {
		s.kept = slices.Insert(s.kept, s.kept.following(p.after), p)
	}
}

// skipKept advances a scan's cursor past the pages that are still kept, and forgets the first one that is not.
func (s *evictions) skipKept(after ledger.TaskID) ledger.TaskID {
	for {
		i := s.kept.following(after) - 1
		if i < 0 || s.kept[i].last.Compare(after) <= 0 {
			return after
		}
		if !s.stillKept(&s.kept[i]) {
			s.kept = slices.Delete(s.kept, i, i+1)
			return after
		}
		after = s.kept[i].last
	}
}

func (s *evictions) stillKept(p *keptPage) bool {
	var relations []task.Relation
	for _, x := range p.sessions {
		h := task.Relation{Fleet: x.fleet, Session: x.name, SinceMillis: onlyUnfinished}
		if x.periodMillis != 0 {
			if s.spaceIsShort(x.fleet) || s.policy.extensionMillis(x.fleet) != x.extensionMillis {
				return false
			}
			h.SinceMillis = s.now - x.periodMillis
		}
		relations = append(relations, h)
	}
	kept := s.resolve(relations)
	return !slices.ContainsFunc(relations, func(h task.Relation) bool { return !kept[h] })
}
