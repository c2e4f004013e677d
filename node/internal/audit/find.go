package audit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// findBudget limits the search time for one page; the next page continues the search. With ten
// million records, most pages take 5 ms.
const findBudget = 30 * time.Millisecond

// terms returns the index terms for a filter, and reports whether it needs a search. People and patterns are not
// indexed, but their search needs the time budget.
func terms(f *api.AuditFilter) ([]merkle.Term, bool, error) {
	var list []merkle.Term
	add := func(field task.Field, v string) {
		if v != "" {
			list = append(list, merkle.TermOf(field, []byte(v)))
		}
	}
	indexed := withoutPatterns(*f)
	hasPattern := indexed != *f
	add(task.FieldVerb, indexed.Verb)
	add(task.FieldFleet, f.FleetID)
	add(task.FieldAgent, f.AgentID)
	add(task.FieldSession, f.SessionID)
	add(task.FieldRegulation, f.RegulationRef)
	add(task.FieldAction, indexed.Action)
	if indexed.Action != "" && indexed.Target != "" {
		add(task.FieldCapability, f.Action+":"+f.Target)
	}
	if f.GuaranteeLevel != "" {
		g, err := ledger.ParseGuarantee(f.GuaranteeLevel)
		if err != nil {
			return nil, false, problem.UnknownGuarantee.Errorf("unknown guarantee level %q", f.GuaranteeLevel)
		}
		f.GuaranteeLevel = g.String()
		list = append(list, merkle.TermOf(task.FieldGuarantee, []byte{byte(g)}))
	}
	if f.TaskID != "" {
		id, err := ledger.ParseTaskID(f.TaskID)
		if err != nil {
			return nil, false, problem.BadTaskID(f.TaskID)
		}
		list = append(list, merkle.TermOf(task.FieldTask, id[:]))
		if f.Shard < 0 {
			f.Shard = int(id.Shard()) // all of a task's records are in its shard, except credential use
		}
	}
	return list, len(list) > 0 || hasPattern || f.Person != "" || f.Detail != "" || !f.From.IsZero() || !f.To.IsZero(), nil
}

// finder builds a page of search results using the index.
type finder struct {
	n        *Audit
	ctx      context.Context
	f        *api.AuditFilter
	terms    []merkle.Term
	log      *merkle.Log // tree of the shard being searched; nil if it is not hashed here
	deadline time.Time
	limit    int
	page     api.RecordPage
	last     problem.Cursor // position of the last record examined
	full     bool
	looked   bool // set after the first step, so that every page makes progress
	err      error
}

// find returns a page of matching records. If the time budget runs out, the page is short but has a
// cursor.
func (n *Audit) find(ctx context.Context, f api.AuditFilter, list []merkle.Term, limit int) (api.RecordPage, error) {
	cur, err := problem.OpenCursor(n.CursorKey, "find", f.Cursor)
	if err != nil {
		return api.RecordPage{}, err
	}
	s := &finder{n: n, ctx: ctx, f: &f, terms: list, deadline: n.Cfg.Now().Add(findBudget), limit: limit, page: api.RecordPage{Records: []api.Record{}}}
	if s.page.Archived, err = n.archivedOf(ctx, f.Shard); err != nil {
		return api.RecordPage{}, err
	}
	caller := api.CallerOf(ctx)
	purge := fleet.HiddenPurge(n.Router, &caller, f.FleetID)
	for shard := range n.Shards() {
		used := shard == spec.ControlShard && f.TaskID != "" && f.Verb == ledger.VerbCredentialUse
		if shard < cur.Shard || f.Shard >= 0 && uint32(f.Shard) != shard && !used {
			continue
		}
		from := purge.LastRecord(shard) + 1 // hidden records would fill the first pages
		if shard == cur.Shard {
			from = max(from, cur.Seq+1)
		}
		s.last = problem.Cursor{Kind: "find", Shard: shard, Seq: from - 1}
		if err := s.search(shard, from); err != nil {
			return api.RecordPage{}, err
		}
		if s.full {
			s.page.NextCursor = s.last.Seal(n.CursorKey)
			break
		}
	}
	return s.page, nil
}

// findRequest asks a peer to search one shard.
type findRequest struct {
	Filter api.AuditFilter `json:"filter"`
	Shard  uint32          `json:"shard"`
	From   uint64          `json:"from"`
	Limit  int             `json:"limit"`
}

type findResponse struct {
	Records []api.Record `json:"records"`
	Last    uint64       `json:"last"` // sequence number of the last record examined
	Full    bool         `json:"full"`
}

// search searches a shard, locally or on a node that has a replica.
func (s *finder) search(shard uint32, from uint64) error {
	if s.n.Store.Journal(shard) != nil {
		return s.searchLocal(shard, from)
	}
	left := s.limit - len(s.page.Records)
	a, err := atHolder(s.ctx, s.n, shard, route.MethodFind, findRequest{withoutPatterns(*s.f), shard, from, left}, s.n.findHere)
	if err != nil {
		return err
	}
	a.Records = slices.DeleteFunc(a.Records, func(r api.Record) bool { return !selects(s.f, &r) }) // an older peer ignores newer filters
	s.page.Records = append(s.page.Records, a.Records...)
	s.last.Seq, s.full = max(a.Last, from-1), a.Full
	return nil
}

func (n *Audit) findHere(ctx context.Context, q findRequest) (findResponse, error) {
	if n.Store.Journal(q.Shard) == nil {
		return findResponse{}, problem.ErrNotLeader
	}
	list, _, err := terms(&q.Filter)
	if err != nil {
		return findResponse{}, err
	}
	s := &finder{n: n, ctx: ctx, f: &q.Filter, terms: list, deadline: n.Cfg.Now().Add(findBudget), limit: min(q.Limit, api.MaxPage), page: api.RecordPage{Records: []api.Record{}}}
	s.last = problem.Cursor{Seq: q.From - 1}
	if err := s.searchLocal(q.Shard, q.From); err != nil {
		return findResponse{}, err
	}
	return findResponse{s.page.Records, s.last.Seq, s.full}, nil
}

// late reports whether the page must end. A task's history has no time budget: the index finds its few records, and
// callers take a short page for all of them.
func (s *finder) late() bool {
	if s.f.TaskID != "" {
		return s.full
	}
	s.full = s.full || s.looked && s.n.Cfg.Now().After(s.deadline)
	s.looked = true
	return s.full
}

// searchLocal searches a shard's index blocks, then scans the records that are not indexed yet.
func (s *finder) searchLocal(shard uint32, from uint64) error {
	journal := s.n.journal(shard)
	if journal == nil { // the replica has just moved
		return problem.ErrNotLeader
	}
	x, err := s.n.MerkleLogs.index(shard, journal)
	if err != nil {
		return problem.Internal(err)
	}
	s.log = s.n.MerkleLogs.opened(shard)
	start, err := s.n.FloorHere(shard)
	if err != nil {
		return err
	}
	from = max(from, start.Records+1)
	s.last.Seq = from - 1
	oldest, newest := int64(-1<<62), int64(1<<62)
	if !s.f.From.IsZero() {
		oldest = s.f.From.UnixMilli()
	}
	if !s.f.To.IsZero() {
		newest = s.f.To.UnixMilli()
	}
	next, offset, err := x.Find(from, s.terms, oldest, newest, func() bool { return !s.late() }, func(seq uint64, offset int64) bool {
		s.err = journal.Read(offset, func(_, _ int64, b []byte) bool {
			s.take(shard, seq, b)
			return false
		})
		return s.err == nil && !s.full
	})
	if errors.Is(err, merkle.ErrIndex) {
		s.n.Cfg.Logger.Warn("audit index is damaged; rebuilding it from the records", "layer", "L7", "shard", shard, "error", err)
		if err = x.Renew(); err == nil {
			return s.searchLocal(shard, s.last.Seq+1)
		}
	}
	switch {
	case errors.Join(err, s.err) != nil:
		return problem.Internal(errors.Join(err, s.err))
	case s.full && next > 0:
		s.last.Seq = next - 1
		return nil
	case s.full:
		return nil
	}
	if offset < start.offset { // the index has not reached the start of the journal
		next, offset = start.Records+1, start.offset
	}
	s.last.Seq = max(s.last.Seq, next-1) // lets the next page skip the index blocks
	seq := next
	err = journal.Read(offset, func(_, _ int64, b []byte) bool {
		if seq >= from {
			if seq%deadlineCheckRecords == 0 && s.late() {
				return false
			}
			s.take(shard, seq, b)
		}
		seq++
		return s.err == nil && !s.full && s.ctx.Err() == nil
	})
	return errors.Join(err, s.err, s.ctx.Err())
}

// deadlineCheckRecords is the number of records scanned between deadline checks.
const deadlineCheckRecords = 256

// take adds a record to the page if it matches. If the page is full, the record is left for the
// next page.
func (s *finder) take(shard uint32, seq uint64, b []byte) {
	body := b
	if len(b) > 0 && b[0] == 1 {
		body = b[:max(0, len(b)-32)] // strip the chain hash
	}
	r, err := ledger.DecodeRecord(body)
	if err != nil || r.Shard != shard || r.Seq != seq {
		s.err = s.n.errCorrupt(&api.BadRecord{Shard: shard, Seq: seq, Reason: fmt.Sprintf("the record is unreadable or out of place (%v)", err)})
		return
	}
	if s.f.TaskID != "" && r.Task.String() != s.f.TaskID { // saves rendering the records that are not indexed yet
		s.last.Seq = seq
		return
	}
	x := renderRecord(r, nil)
	if !selects(s.f, &x) {
		s.last.Seq = seq
		return
	}
	if len(s.page.Records) == s.limit {
		s.full = true
		return
	}
	if s.err = s.check(shard, seq, body); s.err == nil {
		x = renderRecord(r, body)
		x.Bytes, s.err = nil, s.n.fillNote(s.ctx, &x)
		s.page.Records = append(s.page.Records, x)
		s.last.Seq = seq
	}
}

// index returns a shard's index, opening it on first use.
func (t *merkleLogs) index(shard uint32, j merkle.Journal) (*merkle.Index, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.indexLocked(shard, j)
}

func (t *merkleLogs) indexLocked(shard uint32, j merkle.Journal) (*merkle.Index, error) {
	if x := t.mu.indexes[shard]; x != nil {
		return x, nil
	}
	if j == nil {
		return nil, problem.NoReplica(shard)
	}
	x, err := merkle.OpenIndex(t.Fs, t.Dir, shard, j)
	if err == nil {
		t.mu.indexes[shard] = x
	}
	return x, err
}

// opened returns a shard's Merkle log if it is already open, and nil otherwise.
func (t *merkleLogs) opened(shard uint32) *merkle.Log {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.of[shard]
}

// check compares a record with its stored leaf hash. It runs with the index locked, so it must not lock
// merkleLogs.mu, which must always be acquired before the index lock.
func (s *finder) check(shard uint32, seq uint64, body []byte) error {
	if s.log == nil || s.log.Head().Size < seq {
		return nil
	}
	kept, err := s.log.ReadHashes([]int64{tlog.StoredHashIndex(0, int64(seq-1))})
	if err == nil && kept[0] != proof.Leaf(body) {
		return s.n.errCorrupt(&api.BadRecord{Shard: shard, Seq: seq, Reason: "altered: the record does not match its stored hash"})
	}
	return err
}
