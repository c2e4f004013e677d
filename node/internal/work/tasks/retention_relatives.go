package tasks

import (
	"context"
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
)

// A batch is awaited, read and resumed as a whole, so a task's retention counts from the latest end among the members
// of its session and its dependents. They may be on any shard, so each page of expired tasks costs one request to
// every shard's leader; see [task.Tasks.FindRelatives].
//
// Invariants:
//
//   - Relatives delay an eviction by at most the fleet's extension, and not at all while space is short.
//   - An effect that its unfinished session may roll back is never evicted.
//   - A shard that cannot be read counts as having an unfinished member of every session, and an unfinished
//     dependent of every task with the mark RemoteDependent. It delays no other task.
//   - Before format 8, a shard's leader may not support the search. Only undoable effects are kept then.
//   - Before a part of a session is evicted, a remaining member on each readable shard gets the mark SessionGap.
//     Evicting a marked task marks another, so the mark lasts as long as the session.

// maxCachedSessions limits the sessions that a round remembers. A full cache is cleared between pages.
const maxCachedSessions = 1 << 16

// maxListedSessions ends a round before format 8, in which each session costs its own requests.
const maxListedSessions = 64

// onlyUnfinished is the SinceMillis of a relation that no finished task matches.
const onlyUnfinished = math.MaxInt64

type relativesRequest struct {
	Shard     uint32          `json:"shard"`
	Relations []task.Relation `json:"relations"`
	Except    []ledger.TaskID `json:"except,omitempty"`
}

type relativesResponse struct {
	Relatives []ledger.TaskID `json:"relatives"` // for each relation; zero: none
}

func (n *Tasks) relativesHere(ctx context.Context, r relativesRequest) (relativesResponse, error) {
	m, err := n.CurrentShard(ctx, r.Shard)
	if err != nil {
		return relativesResponse{}, err
	}
	search := task.RelativeSearch{Relations: r.Relations, Except: r.Except}
	for more := true; more; {
		m.View(func(t *task.Tasks) { more, err = t.FindRelatives(&search) })
		if err != nil {
			return relativesResponse{}, problem.Internal(err)
		}
		if err := ctx.Err(); err != nil {
			return relativesResponse{}, err
		}
	}
	return relativesResponse{search.Relatives}, nil
}

// findRelatives returns the relatives by shard. A shard that fails has none, and is not asked again in this round.
func (s *evictions) findRelatives(relations []task.Relation, except []ledger.TaskID) [][]ledger.TaskID {
	n := s.n
	relatives := make([][]ledger.TaskID, n.Shards())
	var all contain.Group
	for shard := uint32(1); shard < uint32(len(relatives)); shard++ {
		if s.unreadable[shard] || !n.HasLeader(shard) {
			continue
		}
		all.Go(func() {
			a, err := route.Read(n.Ctx, n.Router, shard, route.MethodRelatives, relativesRequest{shard, relations, except}, n.relativesHere)
			if err == nil {
				relatives[shard] = a.Relatives
			}
		})
	}
	all.Wait()
	for shard := 1; shard < len(relatives); shard++ {
		if len(relatives[shard]) != len(relations) {
			relatives[shard] = nil
			s.unreadable[uint32(shard)] = true
		}
	}
	return relatives
}

// resolve returns those of the relations that some task matches, and every session if a shard is unreadable.
// It looks up a session once per round.
func (s *evictions) resolve(relations []task.Relation) (kept map[task.Relation]bool) {
	if len(s.sessions) > maxCachedSessions {
		clear(s.sessions)
	}
	kept = make(map[task.Relation]bool, len(relations))
	var unknown []task.Relation
	for _, h := range relations {
		if _, repeated := kept[h]; repeated {
			continue
		}
		matched, cached := s.sessions[h]
		kept[h] = matched
		if !cached {
			unknown = append(unknown, h)
		}
	}
	if len(unknown) == 0 {
		return kept
	}
	if s.beforeFormat8 { // sessionOpen uses requests that every release supports
		for _, h := range unknown {
			kept[h] = s.n.sessionOpen(s.n.Ctx, h.Fleet, h.Session)
			s.sessions[h] = kept[h]
		}
		return kept
	}
	relatives := s.findRelatives(unknown, nil)
	for k, h := range unknown {
		kept[h] = slices.ContainsFunc(relatives[1:], func(ids []ledger.TaskID) bool { return ids != nil && !ids[k].IsZero() })
		if h.Session != "" {
			kept[h] = kept[h] || len(s.unreadable) > 0
			s.sessions[h] = kept[h]
		}
	}
	return kept
}

// spaceIsShort reports whether the node's disk or a fleet's storage quota leaves no room to extend retention.
func (s *evictions) spaceIsShort(fleet string) bool {
	if s.diskIsShort {
		return true
	}
	short, known := s.quotaIsShort[fleet]
	if !known {
		short = s.n.Quotas.StorageIsShort(s.n.Ctx, fleet)
		s.quotaIsShort[fleet] = short
	}
	return short
}

// mayExtend reports whether relatives can still keep a task whose own retention has expired.
func (s *evictions) mayExtend(t *task.Task) bool {
	return !s.beforeFormat8 && s.now <= s.policy.extensionEnd(t) && !s.spaceIsShort(t.Spec.Fleet)
}

// waitsForUnreadableShard reports whether a task may have a relative on a shard that has failed in this round.
func (s *evictions) waitsForUnreadableShard(t *task.Task) bool {
	mayHaveRelative := t.Spec.Session != "" || t.RemoteDependent || s.unreadable[t.ID.Shard()]
	return len(s.unreadable) > 0 && mayHaveRelative && s.mayExtend(t)
}

// awaitedSite returns the site whose link must still read an expired task to cancel its copy, or "".
func (s *evictions) awaitedSite(t *task.Task) string {
	if s.n.Links == nil {
		return ""
	}
	if site := s.n.Links.UninformedSite(t); site != "" && s.mayExtend(t) {
		return site
	}
	return ""
}

// relationsOf returns the relations that can keep a task whose own retention has expired. Either may be zero.
func (s *evictions) relationsOf(t *task.Task) (session, dependents task.Relation) {
	since := s.now - s.policy.keep(t)
	mayKeep := s.mayExtend(t)
	if mayKeep {
		dependents = task.Relation{Dependency: t.ID, SinceMillis: since}
	}
	switch {
	case t.Spec.Session == "":
	case mayKeep:
		session = task.Relation{Fleet: t.Spec.Fleet, Session: t.Spec.Session, SinceMillis: since}
	case hasUndoableEffect(t):
		session = task.Relation{Fleet: t.Spec.Fleet, Session: t.Spec.Session, SinceMillis: onlyUnfinished}
	}
	return session, dependents
}

// hasUndoableEffect reports whether a rollback of its session would undo a finished task.
func hasUndoableEffect(t *task.Task) bool {
	if t.Txn == nil || !t.Txn.Terms.Rollback.Declared() {
		return false
	}
	switch t.State {
	case ledger.StateCompleted:
		return true
	case ledger.StateFailed, ledger.StateTimedOut, ledger.StateCancelled:
		return t.Epoch != 0 && t.Spec.Guarantee != ledger.ExactlyOnce // the ledger treats the others as having had no effect
	}
	return false
}

// withoutKept removes the tasks that their sessions, dependents or links keep, and notes the reasons in page.
func (s *evictions) withoutKept(tasks []*task.Task, page *keptPage) []*task.Task {
	var relations []task.Relation
	ofTask := make([][2]task.Relation, len(tasks))
	for i, t := range tasks {
		session, dependents := s.relationsOf(t)
		ofTask[i] = [2]task.Relation{session, dependents}
		if s.sessions[session] { // its dependents do not matter
			relations = append(relations, session)
		} else {
			relations = append(relations, session, dependents)
		}
	}
	kept := s.resolve(slices.DeleteFunc(relations, func(h task.Relation) bool { return h == task.Relation{} }))
	var free []*task.Task
	for i, t := range tasks {
		switch session, dependents := ofTask[i][0], ofTask[i][1]; {
		case kept[session]:
			page.addSession(session, s.now, s.policy.extensionMillis(t.Spec.Fleet))
			if session.SinceMillis != onlyUnfinished {
				page.nextExpiry = shorterPeriod(page.nextExpiry, s.policy.extensionEnd(t))
			}
		case kept[dependents], s.waitsForUnreadableShard(t), s.awaitedSite(t) != "":
			page.unskippable = true
		default:
			page.unskippable = true
			free = append(free, t)
		}
	}
	return free
}

// markGaps marks the sessions that outlive some tasks, whose IDs ascend. It adds the shards that fail to s.unreadable.
func (s *evictions) markGaps(tasks []*task.Task) {
	var relations []task.Relation
	var evicted []ledger.TaskID
	seen := map[task.Relation]bool{}
	for _, t := range tasks {
		if t.Spec.Session == "" {
			continue
		}
		evicted = append(evicted, t.ID)
		h := task.Relation{Fleet: t.Spec.Fleet, Session: t.Spec.Session}
		if !seen[h] {
			seen[h] = true
			relations = append(relations, h)
		}
	}
	if len(relations) == 0 || s.beforeFormat8 {
		return
	}
	for shard, ids := range s.findRelatives(relations, evicted) {
		ids = slices.DeleteFunc(ids, ledger.TaskID.IsZero)
		// This node may have no replica of the shard. The control shard adopts a format after all others.
		format := max(s.n.FormatOf(uint32(shard)), s.n.FormatOf(ledger.ControlShard))
		if len(ids) == 0 || format < ledger.Format8 {
			continue
		}
		if s.n.Do(s.n.Ctx, uint32(shard), []ledger.Command{&task.MarkSessionGap{IDs: ids}})[0].Err != nil {
			s.unreadable[uint32(shard)] = true
		}
	}
}
